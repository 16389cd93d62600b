# People's own words for keywords and faults, which `sage-lab vocabulary` finds as well as the names.
terms:
  Start The Cluster: bring up the cluster, launch cluster, boot cluster, cluster startup, cold start, 集群启动, 拉起集群
  Stop The Cluster: shut down, shutdown, graceful stop, 优雅停止, 关闭集群, 集群停止, 停机
  Restart The Cluster: rolling upgrade, rolling update, 集群重启, 滚动升级
  Scale The Cluster: >-
    scale up, scale out, scale down, scale in, scaling, resize, add node, add worker, remove node, remove worker,
    join, decommission, grow, shrink, elastic, 扩容, 缩容, 扩缩容, 伸缩, 添加节点, 新增节点, 增加节点, 移除节点,
    删除节点, 节点下线, 节点加入, 添加 worker, 移除 worker
  Start The Head: start master, 启动主节点, head 节点的启动, 启动 head
  Restart The Head: restart master, restart control plane, 重启主节点
  Start Workers: register worker, 注册, 节点上线, 启动 worker
  Stop Workers: unregister worker, deregister, 注销, 停止 worker
  Worker Should Have Been Drained: drain, cordon, graceful removal, maintenance, 排空, 优雅下线, 维护
  The Whole Cluster Should Be Running: >-
    cluster health, health check, healthy, cluster status, all nodes up, 健康状态, 健康检查, 集群状态, 状态一致,
    状态监控
  Node Should Be: node status, head status, worker status, node state, node ready, 节点状态
  The Active Workers Should Be: number of workers, worker count, node count, has joined, 节点数, 已加入
  Every Node Should Be Clean: cleanup, leftover, orphan process, residue, 清理, 残留
  The Dashboard Should Answer: web ui, dashboard reachable, 控制台, dashboard 服务
  Worker Should Recover Automatically: >-
    self-healing, auto recovery, automatic recovery, auto restart, rejoin, comes back, 自愈, 自动恢复, 故障恢复,
    自动重启, failure recovery, recover worker, worker recovery, 恢复节点, 节点恢复, 重新加入
  Fault Should Be Repaired: mttr, rto, recovery time, failover, time to detect, 恢复时间, 故障转移, 故障切换, 故障检测
  Fault Should Raise No Alarm: false alarm, false positive, 误报
  Supervisor Should Report: alert, alarm, notification, 告警, 报警
  Inject Fault: chaos, fault injection, 故障注入, 混沌
  Heal Every Fault: undo fault, cleanup, restore network, recover from fault, 恢复网络, 清除故障, 撤销故障
  Flap The Network Link: flapping, intermittent network, unstable network, 网络抖动, 闪断, 时断时续
  Deploy The Project: >-
    sync files, file synchronization, distribute code, upload code, 文件同步, 代码分发, 分发, 部署代码, 远程安装,
    deploy, deploy cluster, install package, 部署, 部署集群, 安装包
  Roll The Deployment Back: rollback, revert, downgrade, 回滚, 回退
  Configure: change setting, update config, 配置更新, 更新配置, 动态配置, 修改参数, 设置环境变量
  Config File Should Be Rejected: >-
    invalid config, validate config, bad yaml, 配置验证, 配置文件的加载和验证, 配置校验, 配置错误
  Config File Should Define Workers: parse host list, 主机列表
  Run On Node: remote command, execute command, shell, 远程命令, 远程执行, 执行命令
  Connecting Should Fail: connection error, 连接失败, 连接异常
  Slow Command Should Time Out: command timeout, 命令超时
  Log Should Contain: search logs, log message, 日志记录, 查看日志, 日志
  Metric Should Be: prometheus, monitoring, 监控指标
  Submit Job: run job, batch job, 提交任务, 运行任务
  Job Should Survive: job fault tolerance, task retry, checkpoint, 作业容错, 任务重试, 任务容错
  Service Should Survive: >-
    high availability, zero downtime, availability, data loss, 高可用, 服务可用, 不中断, 数据丢失, requests succeed,
    error rate, traffic, response time, 请求, 请求恢复, 业务, 成功率, 流量
  Soak Test Should Find No Leak: >-
    long running, endurance, longevity, stability, memory leak, 长时间运行, 长稳, 稳定性, 内存泄漏
  Concurrent Operations Should Keep The Cluster Consistent: >-
    race condition, simultaneous operations, 并发操作, 并发冲突, 冲突
  Random Operations Should Keep The Cluster Consistent: stress test, fuzz, monkey, 压力测试
  Set Up A Large Lab: many workers, large cluster, 大量, 大规模
  Set The Workers' Conda Environment: conda environment, conda 环境
  raylet killed: >-
    process crash, crash, kill process, kill -9, sigkill, worker failure, worker crash, worker dies, 进程崩溃,
    杀进程, 杀死进程, 进程异常退出, 节点故障, 节点崩溃
  raylet terminated: sigterm, graceful termination, 终止进程
  raylet stopped: process hang, pause process, suspend process, sigstop, 进程挂起, 进程假死, 进程暂停, 进程卡死
  raylet crash loop: crashloop, repeated crash, 反复重启, 频繁崩溃
  gcs killed: control plane failure, master crash, head crash, leader, 主节点崩溃, 控制面故障
  worker process killed: kill task, task crash, 任务进程
  actor killed: kill replica, replica crash, kill pod, pod delete, 副本崩溃, 杀死副本
  dependency killed: database down, database crash, redis down, database outage, 数据库宕机, 数据库故障, 依赖故障
  power cut: >-
    power failure, power outage, power loss, power off, node failure, node down, node crash, machine failure,
    host down, kill node, 掉电, 停电, 宕机, 关机, 节点故障, 机器故障
  evicted: preemption, preempted, spot instance, eviction, 抢占, 驱逐, 竞价实例
  lost for good: permanent failure, node loss, 永久故障
  head lost: head failure, master failure, master down, head down, 主节点故障, 主节点宕机, head 节点故障
  orderly reboot: soft reboot, clean reboot, graceful reboot, kernel update, 正常重启, 软重启
  name unresolvable: dns, name resolution, resolver, lookup fails, unknown host, 域名解析, 解析失败
  reboot: restart machine, restart node, restart server, node restart, 重启机器, 重启服务器, 节点重启
  frozen: freeze, hang, unresponsive, pause node, 假死, 无响应, 卡死, 挂起
  isolated: >-
    network partition, network failure, network outage, disconnect, unreachable, blackhole, 网络分区, 网络中断, 断网,
    网络故障, 网络异常, 网络连接失败, 失联
  halves: split brain, network partition, 脑裂, 网络分区
  one way in: asymmetric partition, 单向
  port cut: block port, firewall, 封禁端口, 防火墙, 端口不通
  rejecting: connection refused, 连接被拒
  delayed: latency, network delay, slow network, lag, jitter, 网络延迟, 时延, 延时
  lossy: packet loss, drop packets, 网络丢包
  corrupting: packet corruption, 包损坏, 错包
  duplicating: packet duplication, duplicate packets, 重复包
  reordering: out of order, packet reordering, 乱序
  limited bandwidth: throttle, bandwidth limit, congestion, 限速, 带宽限制, 拥塞
  unplugged: pull cable, cable, link down, 拔网线
  interface down: nic failure, network card, ifdown, 网卡故障
  sshd down: ssh unavailable, ssh connection failure, ssh 连接失败, ssh 不可用
  key refused: >-
    ssh authentication, authentication failure, login failure, permission denied, wrong key, wrong password,
    credentials, 认证失败, 鉴权失败, 登录失败, 密钥错误
  banner silent: ssh timeout, connection timeout, 连接超时
  disk full: >-
    disk space, out of space, no space left, fill disk, disk fill, disk pressure, 磁盘空间不足, 磁盘满, 磁盘写满,
    磁盘填充, disk usage, 磁盘使用率, 磁盘占用
  disk slow: io latency, slow disk, io stress, io pressure, io delay, 慢盘, io 延迟, 磁盘 io
  disk failed: io error, disk failure, broken disk, 坏盘, 磁盘损坏, io 错误
  disk read-only: read-only file system, 文件系统只读
  shared directory gone: nfs, unmount, storage outage, 共享存储
  cpu hog: >-
    high cpu, cpu load, cpu stress, cpu pressure, cpu exhaustion, cpu spike, cpu 满载, cpu 负载, cpu 过高, cpu 压力,
    cpu
  memory hog: >-
    oom, out of memory, memory pressure, memory stress, memory exhaustion, high memory, 内存不足, 内存溢出, 内存耗尽,
    内存压力, memory, 内存
  process table exhausted: fork bomb, pid exhaustion, 进程数耗尽
  file descriptors exhausted: too many open files, ulimit, 句柄耗尽, 文件句柄
  clock jumped: >-
    clock skew, time skew, time shift, time travel, ntp, 时钟偏移, 时间跳变, 时间不同步, 时钟回拨, system time,
    clock, 系统时间, 时钟
  port taken: port conflict, address in use, port in use, 端口冲突, 端口占用
  wrong ray version: >-
    version mismatch, incompatible version, version compatibility, 版本不一致, 版本兼容, 版本不匹配, 版本依赖
  gpu lost: gpu failure, 掉卡, 显卡故障
  Stop The Head: stop master, 停止 head, 停止主节点
  Install Ray: 安装 ray
  Log In To Node: ssh connection, connect, ssh 连接, 建立连接, 登录节点
  Fault Should Be Reported: detect failure, failure detection, heartbeat, 识别, 发现故障, 检测故障, 心跳
  The Configured Workers Should Be: list workers, worker list, 节点列表, worker 列表
  Every Node Should Be: all nodes stopped, 所有节点
  Commands Should Run In Parallel: parallel commands, 批量执行, 并行执行
  A Task Should Run On Nodes: task scheduling, 任务调度
  Save The Configuration: back up config, 备份配置
