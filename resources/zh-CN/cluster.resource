Language: zh-CN

*** 设置 ***
说明      集群用例集的启程、终程和步骤（中文版）。节点列表与英文版相同。

程序库     SageLibrary.chinese.Chinese
资源文件    ../cluster.resource


*** 变量 ***
@{所有工作节点}    @{WORKERS}
@{所有节点}      @{NODES}


*** 关键字 ***
搭建没有监督进程的实验环境
    [说明]    搭建实验环境并关闭监督进程，不启动集群。无法搭建则失败。
    ...
    ...    | 搭建没有监督进程的实验环境 |
    [参数]    ${精简}=False    ${共用}=False
    Bring The Lab Up Without A Supervisor    ${精简}    ${共用}

搭建实验环境并运行集群
    [说明]    搭建实验环境，启动集群及其监督进程；给出的配置对整个用例集有效。有节点不在运行则失败。
    ...
    ...    | 搭建实验环境并运行集群 | head.num_cpus=0 |
    [参数]    ${精简}=False    ${共用}=False    &{settings}
    Bring The Lab Up With A Running Cluster    ${精简}    ${共用}    &{settings}

作业的答案应正确
    [说明]    让脚本 rounds_until_told.py 结束。它的每一轮都应正确，否则失败。
    ...
    ...    | 作业开始 | rounds_until_told.py |
    ...    | 作业的答案应正确 |
    Driver Script Should Finish Correctly

离开实验环境并留下时间线
    [说明]    用例集终程：先“显示时间线”，再“离开实验环境”。两分钟内无法拆除实验环境则失败。
    ...
    ...    | 离开实验环境并留下时间线 |
    [超时]    2 minutes
    Show The Timeline And Tear Down The Lab

每个节点都应在运行
    [说明]    集群状态、Ray 和各节点的进程应一致表明所有节点都在运行，否则失败。
    ...
    ...    | 每个节点都应在运行 |
    [参数]    ${限时}=0 秒
    The Whole Cluster Should Be Running    ${{ SageLibrary.translation.readers.parse_duration($限时) }}

每个节点都应是干净的
    [说明]    每个节点应已停止，且没有留下集群的进程、会话目录或监听端口，否则失败。
    ...
    ...    | 每个节点都应是干净的 |
    Every Node Should Be Clean

所有进程被强制杀死
    [说明]    用 SIGKILL 杀死所有节点上集群的进程。仍有进程，或有节点没有留下会话文件，则失败。
    ...
    ...    | 所有进程被强制杀死 |
    Kill All Cluster Processes

工作节点使用conda环境
    [说明]    让工作节点从下次启动起使用这个 conda 环境里的 Ray。环境不存在时，失败的是那次启动。
    ...
    ...    | 工作节点使用conda环境 | sage |
    [参数]    ${名称}
    Set The Workers' Conda Environment    ${名称}

工作节点全部停止且其中一个被拔掉网线
    [说明]    停止所有工作节点，再拔掉其中一个的网线。停止不成功则失败。
    ...
    ...    | 工作节点全部停止且其中一个被拔掉网线 | worker-2 |
    [标签]    left-broken
    [参数]    ${工作节点}
    Stop All Workers And Unplug One Of Them    ${工作节点}

其他工作节点应全部活跃
    [说明]    正在运行的应恰好是除这一个以外的所有工作节点，否则失败。
    ...
    ...    | 其他工作节点应全部活跃 | worker-2 |
    [参数]    ${工作节点}    ${限时}=0 秒
    All Other Workers Should Be Active    ${工作节点}    ${{ SageLibrary.translation.readers.parse_duration($限时) }}

不应有活跃的工作节点
    [说明]    集群状态中有正在运行的工作节点则失败。
    ...
    ...    | 不应有活跃的工作节点 |
    [参数]    ${限时}=0 秒
    No Worker Should Be Active    ${{ SageLibrary.translation.readers.parse_duration($限时) }}

不应配置任何工作节点
    [说明]    配置文件列出了工作节点则失败。
    ...
    ...    | 不应配置任何工作节点 |
    No Worker Should Be Configured

节点上不应运行Ray
    [说明]    节点上有 raylet 或 GCS 在运行则失败。
    ...
    ...    | 节点上不应运行Ray | worker-1 |
    [参数]    ${节点}
    Ray Should Not Be Running On Node    ${节点}

会话应已不同于
    [说明]    头节点应在运行，且 Ray 会话不同于之前“当前会话”的结果，否则失败。
    ...
    ...    | 会话应已不同于 | \${之前} |
    [参数]    ${之前}
    A New Ray Session Should Be Running    ${之前}

一切都在运行
    [说明]    等集群空闲时启动它，等到所有节点运行，然后“记下此刻”。启动不成功或两分钟内没有全部运行则失败。
    ...
    ...    | 假定 一切都在运行 |
    The Supervised Cluster Is Running

结束场景
    [说明]    用例终程：杀死后台操作，撤除所有故障，还原配置。有故障无法撤除或超过两分钟则失败。
    ...
    ...    | 结束场景 |
    [超时]    2 minutes
    Clean Up After The Test

结束场景并移除工作节点
    [说明]    与“结束场景”相同，并移除用例添加的工作节点。集群忙时也会失败。
    ...
    ...    | 结束场景并移除工作节点 | new-worker |
    [参数]    ${工作节点}
    [超时]    2 minutes
    Clean Up And Remove Worker    ${工作节点}

若干次修复无效后放弃
    [说明]    让监督进程在这么多次修复无效后隔离节点，并缩短退避和启动超时。次数无效则失败。
    ...
    ...    | 若干次修复无效后放弃 | 2 |
    [参数]    ${次数}
    Limit Repair Attempts To    ${次数}

另一个集群在运行
    [说明]    以这个用户在节点的 6600 端口启动另一个 Ray 集群的头节点。一分钟内没有启动则失败。
    ...
    ...    | 另一个集群在运行 | worker-1 | sage |
    [参数]    ${节点}    ${用户}
    Start A Second Cluster On Node    ${节点}    ${用户}

无关的进程在运行
    [说明]    以集群用户启动一些貌似属于集群、但不应随集群停止的进程。无法启动则失败。
    ...
    ...    | 无关的进程在运行 | worker-1 |
    [参数]    ${节点}
    Start Unrelated Processes On Node    ${节点}

无关的进程应仍在运行
    [说明]    “无关的进程在运行”启动的进程有任何一个已结束则失败。
    ...
    ...    | 无关的进程应仍在运行 | worker-1 |
    [参数]    ${节点}
    Unrelated Processes Should Still Run On Node    ${节点}

无关的进程已清除
    [说明]    清除“无关的进程在运行”留下的进程和文件。其中 Ray 以外的进程已经结束则失败。
    ...
    ...    | 无关的进程已清除 | worker-1 |
    [参数]    ${节点}
    Remove Unrelated Processes From Node    ${节点}

停止过程很久的节点
    [说明]    在节点上添加一个两分钟内忽略 SIGTERM 的集群进程，停止时只能强制杀死。节点上没有 raylet 则失败。
    ...
    ...    | 停止过程很久的节点 | worker-2 |
    [参数]    ${节点}
    Slow Down Ray Shutdown On Node    ${节点}

头节点所知的地址
    [说明]    返回节点名在头节点上解析到的 IPv4 地址；解析失败则返回空值。
    ...
    ...    | \${地址}= | 头节点所知的地址 | worker-1 |
    [参数]    ${节点}
    ${地址}=    Get Node Address    ${节点}
    RETURN    ${地址}

节点的raylet
    [说明]    返回节点上 raylet 的进程号和启动时间。没有 raylet 则失败。
    ...
    ...    | \${之前}= | 节点的raylet | worker-1 |
    [参数]    ${节点}
    ${raylet}=    Get Raylet Identity    ${节点}
    RETURN    ${raylet}

raylet应仍是之前的
    [说明]    节点的 raylet 应仍是之前“节点的raylet”返回的那个，否则失败。
    ...
    ...    | raylet应仍是之前的 | worker-1 | \${之前} |
    [参数]    ${节点}    ${之前}
    Raylet Should Not Have Restarted    ${节点}    ${之前}

raylet应已不同于
    [说明]    节点上应有 raylet，且不是之前“节点的raylet”返回的那个，否则失败。
    ...
    ...    | raylet应已不同于 | worker-1 | \${之前} |
    [参数]    ${节点}    ${之前}
    Raylet Should Have Restarted    ${节点}    ${之前}

监督进程应已不同于
    [说明]    应有监督进程在运行，且不是之前“当前监督进程”返回的那个，否则失败。
    ...
    ...    | 监督进程应已不同于 | \${之前} |
    [参数]    ${之前}
    Supervisor Should Have Restarted    ${之前}

等到节点正在启动Ray
    [说明]    等到节点上正在运行 ray start。超过一分钟则失败。
    ...
    ...    | 等到节点正在启动Ray | worker-1 |
    [参数]    ${节点}
    Wait Until Ray Is Starting On Node    ${节点}
