Language: zh-CN

*** 设置 ***
说明      用例集谈论集群及其节点时所用的中文词汇。节点列表与英文版相同。

程序库     SageLibrary.chinese.Chinese
资源文件    ../cluster.resource


*** 变量 ***
@{所有工作节点}    @{WORKERS}
@{所有节点}      @{NODES}


*** 关键字 ***
搭建没有监督进程的实验环境
    [说明]    用于会破坏东西、并希望看到它们确实坏了的用例集。
    Bring The Lab Up Without A Supervisor

搭建实验环境并运行集群
    [说明]    用于故障类用例集：每个节点都在运行，并有监督进程看护。
    [参数]    &{settings}
    Bring The Lab Up With A Running Cluster    &{settings}

作业的答案应正确
    [说明]    让持续运行的作业结束；它的每一轮都应正确。
    The Job's Answer Should Be Right

离开实验环境并留下时间线
    [说明]    用例集的最后一步：时间线写进日志，停止集群，拆除实验环境。
    [超时]    2 minutes
    Leave The Lab With A Timeline

集群已停止
    [说明]    无论之前运行过什么：都不再存在。
    The Cluster Is Stopped

集群在运行
    [说明]    无论之前运行过什么：现在每个节点都在运行。已经在运行的不去动它。
    The Cluster Is Running

集群被启动
    [说明]    启动尚未运行的节点。结果由后面的步骤判断。
    The Cluster Is Started

集群再次被停止
    [说明]    停止已经停止的集群。
    The Cluster Is Stopped Again

集群被重启
    [说明]    新的会话，成员不变。
    The Cluster Is Restarted

每个节点都应在运行
    [说明]    管理器、Ray 自己和每个节点的进程表一致认为所有节点都在运行。
    Every Node Should Run

每个节点都应是干净的
    [说明]    任何地方都没有留下集群的进程、会话目录或监听的端口。
    Every Node Should Be Clean

所有进程被强制杀死
    [说明]    整个集群非正常死亡：进程全部消失，文件全部留下。
    Everything Is Killed

一切都被杀死
    [说明]    *DEPRECATED* 请改用“所有进程被强制杀死”。
    所有进程被强制杀死

工作节点使用conda环境
    [说明]    从现在起启动的工作节点使用这个 conda 环境里的 Ray，不使用别的。
    [参数]    ${名称}
    Workers Use Conda Environment    ${名称}

工作节点全部停止且其中一个被拔掉网线
    [说明]    头节点在运行，没有工作节点在运行，其中一个无法连接。
    [标签]    left-broken
    [参数]    ${工作节点}
    Workers Are Stopped And Worker Is Unplugged    ${工作节点}

其他工作节点应全部活跃
    [说明]    除这一个以外，实验环境的每个工作节点都在运行并为 Ray 所知。
    [参数]    ${工作节点}
    All Other Workers Should Be Active    ${工作节点}

会话应已不同于
    [说明]    集群现在运行在另一个 Ray 会话中。
    [参数]    ${之前}
    Session Should Have Changed From    ${之前}

一切都在运行
    [说明]    无论之前发生过什么：每个节点都在运行并受监督，从现在起统计修复次数。
    Everything Runs

结束场景
    [说明]    无论发生过什么：没有操作继续运行，没有故障留下，配置恢复原样。
    [超时]    2 minutes
    End The Story

结束场景并移除工作节点
    [说明]    同上，用于添加过工作节点的场景。
    [参数]    ${工作节点}
    [超时]    2 minutes
    End The Story And Remove Worker    ${工作节点}

若干次修复无效后放弃
    [说明]    这么多次修复无效后交由人工处理，并且要快：每次修复都不能太久。
    [参数]    ${次数}
    Repairs Are Given Up After    ${次数}

另一个集群在运行
    [说明]    节点上这个用户自己的头节点，端口由 Ray 自己决定，只有头节点的端口不同。
    [参数]    ${节点}    ${用户}
    Another Cluster Runs On    ${节点}    ${用户}

无关的进程在运行
    [说明]    集群用户的其他进程，粗心的管理器会误认为是自己的。
    [参数]    ${节点}
    Bystanders Run On    ${节点}

无关的进程应仍在运行
    [说明]    它们一个都不少。
    [参数]    ${节点}
    Bystanders Should Live On    ${节点}

无关的进程已清除
    [说明]    连同它们留下的一切。
    [参数]    ${节点}
    Bystanders Are Gone From    ${节点}

停止过程很久的节点
    [说明]    这个节点上有一个集群进程不响应停止请求：停止时只能强制。
    [参数]    ${节点}
    Stopping Takes Long On    ${节点}

头节点所知的地址
    [说明]    节点名在头节点上解析到的地址。
    [参数]    ${节点}
    ${地址}=    The Address That The Head Has For    ${节点}
    RETURN    ${地址}

节点的raylet
    [说明]    节点的 raylet，以进程号和启动时间表示。
    [参数]    ${节点}
    ${raylet}=    The Raylet Of    ${节点}
    RETURN    ${raylet}

raylet应仍是之前的
    [说明]    节点的 raylet 没有重启过。
    [参数]    ${节点}    ${之前}
    Raylet Should Be The One Before    ${节点}    ${之前}

raylet应已不同于
    [说明]    节点的 raylet 重启过。
    [参数]    ${节点}    ${之前}
    Raylet Should Have Changed From    ${节点}    ${之前}

监督进程应已不同于
    [说明]    监督集群的已是另一个进程。
    [参数]    ${之前}
    Supervisor Should Have Changed From    ${之前}

等到节点正在启动Ray
    [说明]    节点上的启动正在进行，尚未结束。
    [参数]    ${节点}
    Wait Until Ray Is Being Started On    ${节点}
