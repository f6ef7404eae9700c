groups:
  - id: registry.system
    type: attribute_group
    display_name: System attributes
    brief: The machine.
    attributes:
      - id: system.device.name
        type: string
        stability: development
        brief: Name of a disk or network interface.
        examples: ["sda", "eth0"]
      - id: system.memory.state
        stability: development
        brief: What memory is used for.
        type:
          members:
            - { id: used, value: used, brief: "`used`.", stability: development }
            - { id: free, value: free, brief: "`free`.", stability: development }
            - { id: buffers, value: buffers, brief: "`buffers`.", stability: development }
            - { id: cached, value: cached, brief: "`cached`.", stability: development }
      - id: system.paging.state
        stability: development
        brief: State of swap space.
        type:
          members:
            - { id: used, value: used, brief: "`used`.", stability: development }
            - { id: free, value: free, brief: "`free`.", stability: development }
      - id: system.paging.direction
        stability: development
        brief: Direction of paging.
        type:
          members:
            - { id: in, value: in, brief: "`in`.", stability: development }
            - { id: out, value: out, brief: "`out`.", stability: development }
      - id: system.paging.fault.type
        stability: release_candidate
        brief: Kind of page fault.
        type:
          members:
            - { id: major, value: major, brief: "`major`.", stability: development }
            - { id: minor, value: minor, brief: "`minor`.", stability: development }
      - id: system.filesystem.state
        stability: development
        brief: State of a file system's space.
        type:
          members:
            - { id: used, value: used, brief: "`used`.", stability: development }
            - { id: free, value: free, brief: "`free`.", stability: development }
            - { id: reserved, value: reserved, brief: "`reserved`.", stability: development }
      - id: system.filesystem.type
        type: string
        stability: development
        brief: Type of the file system.
        examples: ["ext4"]
      - id: system.filesystem.mode
        type: string
        stability: development
        brief: Mode of the file system.
        examples: ["rw", "ro"]
      - id: system.filesystem.mountpoint
        type: string
        stability: development
        brief: Where the file system is mounted.
        examples: ["/"]

  - id: metric.system.uptime
    type: metric
    metric_name: system.uptime
    stability: development
    brief: The time the system has been running.
    instrument: gauge
    unit: s

  - id: metric.system.cpu.logical.count
    type: metric
    metric_name: system.cpu.logical.count
    stability: development
    brief: Reports the number of logical (virtual) processor cores created by the operating system to manage multitasking.
    instrument: updowncounter
    unit: "{cpu}"

  - id: metric.system.cpu.time
    type: metric
    metric_name: system.cpu.time
    stability: development
    brief: Seconds the logical CPUs spent on each mode.
    instrument: counter
    unit: s
    attributes:
      - { ref: cpu.mode, requirement_level: required }

  - id: metric.system.cpu.utilization
    type: metric
    metric_name: system.cpu.utilization
    stability: development
    brief: Share of the logical CPUs' time spent on each mode since the last measurement.
    instrument: gauge
    unit: "1"
    attributes:
      - { ref: cpu.mode, requirement_level: required }

  - id: metric.system.memory.usage
    type: metric
    metric_name: system.memory.usage
    stability: development
    brief: Reports memory in use by state.
    instrument: updowncounter
    unit: By
    attributes:
      - { ref: system.memory.state, requirement_level: required }

  - id: metric.system.memory.limit
    type: metric
    metric_name: system.memory.limit
    stability: development
    brief: Total virtual memory available in the system.
    instrument: updowncounter
    unit: By

  - id: metric.system.memory.linux.available
    type: metric
    metric_name: system.memory.linux.available
    stability: development
    brief: Memory that new programs can get without swapping. Only for guests.
    instrument: updowncounter
    unit: By

  - id: metric.system.memory.utilization
    type: metric
    metric_name: system.memory.utilization
    stability: development
    brief: Share of memory in use by state.
    instrument: gauge
    unit: "1"
    attributes:
      - { ref: system.memory.state, requirement_level: required }

  - id: metric.system.paging.usage
    type: metric
    metric_name: system.paging.usage
    stability: development
    brief: Unix swap usage.
    instrument: updowncounter
    unit: By
    attributes:
      - { ref: system.paging.state, requirement_level: required }

  - id: metric.system.paging.faults
    type: metric
    metric_name: system.paging.faults
    stability: development
    brief: The number of page faults.
    instrument: counter
    unit: "{fault}"
    attributes:
      - { ref: system.paging.fault.type, requirement_level: required }

  - id: metric.system.paging.operations
    type: metric
    metric_name: system.paging.operations
    stability: development
    brief: The number of paging operations.
    instrument: counter
    unit: "{operation}"
    attributes:
      - { ref: system.paging.direction, requirement_level: required }
      - { ref: system.paging.fault.type, requirement_level: required }

  - id: metric.system.disk.io
    type: metric
    metric_name: system.disk.io
    stability: development
    brief: Disk bytes transferred.
    instrument: counter
    unit: By
    attributes:
      - { ref: system.device.name, requirement_level: required }
      - { ref: disk.io.direction, requirement_level: required }

  - id: metric.system.disk.operations
    type: metric
    metric_name: system.disk.operations
    stability: development
    brief: Disk operations count.
    instrument: counter
    unit: "{operation}"
    attributes:
      - { ref: system.device.name, requirement_level: required }
      - { ref: disk.io.direction, requirement_level: required }

  - id: metric.system.disk.io_time
    type: metric
    metric_name: system.disk.io_time
    stability: development
    brief: Time disk spent activated.
    instrument: counter
    unit: s
    attributes:
      - { ref: system.device.name, requirement_level: required }

  - id: metric.system.disk.operation_time
    type: metric
    metric_name: system.disk.operation_time
    stability: development
    brief: Sum of the time each operation took to complete.
    instrument: counter
    unit: s
    attributes:
      - { ref: system.device.name, requirement_level: required }
      - { ref: disk.io.direction, requirement_level: required }

  - id: metric.system.filesystem.usage
    type: metric
    metric_name: system.filesystem.usage
    stability: development
    brief: Reports a filesystem's space usage across different states.
    instrument: updowncounter
    unit: By
    attributes:
      - { ref: system.device.name, requirement_level: required }
      - { ref: system.filesystem.state, requirement_level: required }
      - ref: system.filesystem.type
      - ref: system.filesystem.mode
      - { ref: system.filesystem.mountpoint, requirement_level: required }

  - id: metric.system.filesystem.limit
    type: metric
    metric_name: system.filesystem.limit
    stability: development
    brief: Size of a filesystem. Only for guests.
    instrument: updowncounter
    unit: By
    attributes:
      - { ref: system.device.name, requirement_level: required }
      - ref: system.filesystem.type
      - ref: system.filesystem.mode
      - { ref: system.filesystem.mountpoint, requirement_level: required }

  - id: metric.system.filesystem.utilization
    type: metric
    metric_name: system.filesystem.utilization
    stability: development
    brief: Fraction of filesystem bytes used.
    instrument: gauge
    unit: "1"
    attributes:
      - { ref: system.device.name, requirement_level: required }
      - ref: system.filesystem.type
      - ref: system.filesystem.mode
      - { ref: system.filesystem.mountpoint, requirement_level: required }

  - id: metric.system.network.io
    type: metric
    metric_name: system.network.io
    stability: development
    brief: The number of bytes transmitted and received.
    instrument: counter
    unit: By
    attributes:
      - { ref: network.interface.name, requirement_level: required }
      - { ref: network.io.direction, requirement_level: required }

  - id: metric.system.network.packet.count
    type: metric
    metric_name: system.network.packet.count
    stability: development
    brief: The number of packets transferred.
    instrument: counter
    unit: "{packet}"
    attributes:
      - { ref: system.device.name, requirement_level: required }
      - { ref: network.io.direction, requirement_level: required }

  - id: metric.system.network.packet.dropped
    type: metric
    metric_name: system.network.packet.dropped
    stability: development
    brief: Count of packets that are dropped or discarded even though there was no error.
    instrument: counter
    unit: "{packet}"
    attributes:
      - { ref: network.interface.name, requirement_level: required }
      - { ref: network.io.direction, requirement_level: required }

  - id: metric.system.network.errors
    type: metric
    metric_name: system.network.errors
    stability: development
    brief: Count of network errors detected.
    instrument: counter
    unit: "{error}"
    attributes:
      - { ref: network.interface.name, requirement_level: required }
      - { ref: network.io.direction, requirement_level: required }

  - id: metric.system.process.created
    type: metric
    metric_name: system.process.created
    stability: development
    brief: Total number of processes created over uptime of the host.
    instrument: counter
    unit: "{process}"
