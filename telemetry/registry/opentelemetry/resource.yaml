# The resource: who emits, on every signal. Detected in src/telemetry/resource/.
groups:
  - id: registry.service
    type: attribute_group
    display_name: Service attributes
    brief: The service that sends the telemetry.
    attributes:
      - id: service.name
        type: string
        stability: stable
        brief: "Name of the service: as configured for nodes (default: `blixard`), `blixard-cli` for commands, `blixard-guest` for guests, `blixard-edge` for requests to routes."
        examples: ["blixard", "blixard-cli", "blixard-guest"]
      - id: service.namespace
        type: string
        stability: stable
        brief: The cluster's name.
        examples: ["default"]
      - id: service.version
        type: string
        stability: stable
        brief: Version of Blixard.
        examples: ["0.1.0"]
      - id: service.instance.id
        type: string
        stability: stable
        brief: "ID of the instance. For a node, it is derived from the cluster and the node's name; for a guest, from the VM's ID. Both never change. Each run of a command has a new one."
        examples: ["627cc493-f310-47de-96bd-71410b7dec09"]

  - id: registry.deployment
    type: attribute_group
    display_name: Deployment attributes
    brief: Where it is deployed.
    attributes:
      - id: deployment.environment.name
        type: string
        stability: stable
        brief: Name of the environment, as configured.
        examples: ["production"]

  - id: registry.telemetry
    type: attribute_group
    display_name: Telemetry attributes
    brief: The software that creates the telemetry.
    attributes:
      - id: telemetry.sdk.name
        type: string
        stability: stable
        brief: The name `blixard`, because Blixard does not use an OpenTelemetry SDK.
        examples: ["blixard"]
      - id: telemetry.sdk.language
        type: string
        stability: stable
        brief: Programming language.
        examples: ["nodejs"]
      - id: telemetry.sdk.version
        type: string
        stability: stable
        brief: Version of Blixard.
        examples: ["0.1.0"]

  - id: registry.host
    type: attribute_group
    display_name: Host attributes
    brief: The machine.
    attributes:
      - id: host.id
        type: string
        stability: development
        brief: "ID of the machine, or the cloud's ID for it. For guests, the ID of the VM."
        examples: ["fdbf79e8af94cb7f9e8df36789187052"]
      - id: host.name
        type: string
        stability: development
        brief: Name of the machine, or of the VM.
        examples: ["rack-4"]
      - id: host.arch
        type: string
        stability: development
        brief: Architecture of the processor.
        examples: ["amd64"]
      - id: host.type
        type: string
        stability: development
        brief: The cloud's name for the type of the machine.
        examples: ["m5.metal"]

  - id: registry.os
    type: attribute_group
    display_name: Operating system attributes
    brief: The operating system.
    attributes:
      - id: os.type
        type: string
        stability: development
        brief: Type of the operating system.
        examples: ["linux"]
      - id: os.name
        type: string
        stability: development
        brief: Name of the distribution.
        examples: ["debian"]
      - id: os.version
        type: string
        stability: development
        brief: Release of the kernel.
        examples: ["6.1.0-28-amd64"]
      - id: os.build_id
        type: string
        stability: development
        brief: Build of the kernel.
        examples: ["#1 SMP PREEMPT_DYNAMIC"]
      - id: os.description
        type: string
        stability: development
        brief: Name and version of the distribution.
        examples: ["Debian GNU/Linux 12 (bookworm)"]

  - id: registry.container
    type: attribute_group
    display_name: Container attributes
    brief: The container that it runs in.
    attributes:
      - id: container.id
        type: string
        stability: stable
        brief: ID of the container.
        examples: ["a3bf90e006b2"]
      - id: container.runtime.name
        type: string
        stability: development
        brief: Software that runs the container.
        examples: ["docker"]

  - id: registry.cloud
    type: attribute_group
    display_name: Cloud attributes
    brief: The cloud that it runs in, from the machine and the environment. The node does not call metadata services.
    attributes:
      - id: cloud.provider
        type: string
        stability: development
        brief: Provider of the cloud.
        examples: ["aws"]
      - id: cloud.platform
        type: string
        stability: development
        brief: Platform of the cloud.
        examples: ["aws_ec2"]
      - id: cloud.region
        type: string
        stability: development
        brief: Region of the cloud.
        examples: ["eu-central-1"]
      - id: cloud.account.id
        type: string
        stability: development
        brief: Account, project or subscription.
        examples: ["111111111111"]
      - id: cloud.resource_id
        type: string
        stability: development
        brief: The provider's name of the resource.
        examples: ["/subscriptions/…/sites/web"]

  - id: registry.k8s
    type: attribute_group
    display_name: Kubernetes attributes
    brief: The pod that it runs in.
    attributes:
      - id: k8s.cluster.name
        type: string
        stability: stable
        brief: Name of the Kubernetes cluster.
        examples: ["prod"]
      - id: k8s.namespace.name
        type: string
        stability: stable
        brief: Namespace of the pod.
        examples: ["default"]
      - id: k8s.node.name
        type: string
        stability: stable
        brief: Name of the Kubernetes node.
        examples: ["node-1"]
      - id: k8s.pod.name
        type: string
        stability: stable
        brief: Name of the pod.
        examples: ["blixard-0"]
      - id: k8s.pod.uid
        type: string
        stability: stable
        brief: ID of the pod.
        examples: ["275ecb36-5aa8-4c2a-9c47-d8bb681b9aff"]
      - id: k8s.container.name
        type: string
        stability: stable
        brief: Name of the container in the pod.
        examples: ["blixard"]
      - id: k8s.deployment.name
        type: string
        stability: stable
        brief: Name of the deployment.
        examples: ["blixard"]

  - id: entity.service
    type: entity
    name: service
    stability: stable
    brief: The service.
    attributes:
      - { ref: service.name, role: identifying, requirement_level: required }
      - { ref: service.version, role: descriptive }

  - id: entity.service.instance
    type: entity
    name: service.instance
    stability: stable
    brief: One node, one guest or one command.
    attributes:
      - { ref: service.instance.id, role: identifying, requirement_level: required }

  - id: entity.service.namespace
    type: entity
    name: service.namespace
    stability: stable
    brief: The cluster.
    attributes:
      - { ref: service.namespace, role: identifying, requirement_level: required }

  - id: entity.deployment
    type: entity
    name: deployment
    stability: development
    brief: The environment.
    attributes:
      - { ref: deployment.environment.name, role: identifying }

  - id: entity.telemetry.sdk
    type: entity
    name: telemetry.sdk
    stability: stable
    brief: The software that creates the telemetry.
    attributes:
      - { ref: telemetry.sdk.name, role: identifying, requirement_level: required }
      - { ref: telemetry.sdk.language, role: descriptive, requirement_level: required }
      - { ref: telemetry.sdk.version, role: descriptive, requirement_level: required }

  - id: entity.host
    type: entity
    name: host
    stability: development
    brief: The machine.
    attributes:
      - { ref: host.id, role: identifying }
      - { ref: host.name, role: descriptive }
      - { ref: host.arch, role: descriptive }
      - { ref: host.type, role: descriptive }
      # Only for a guest.
      - { ref: blixard.project.name, role: descriptive }
      - { ref: blixard.vm.id, role: descriptive }
      - { ref: blixard.vm.name, role: descriptive }
      - { ref: blixard.node.id, role: descriptive }
      # Only for a guest of a group or a job.
      - { ref: blixard.group.name, role: descriptive }
      - { ref: blixard.group.version, role: descriptive }
      - { ref: blixard.job.name, role: descriptive }
      - { ref: blixard.job.run, role: descriptive }

  - id: entity.os
    type: entity
    name: os
    stability: development
    brief: The operating system.
    attributes:
      - { ref: os.type, role: identifying, requirement_level: required }
      - { ref: os.name, role: descriptive }
      - { ref: os.version, role: descriptive }
      - { ref: os.build_id, role: descriptive }
      - { ref: os.description, role: descriptive }

  - id: entity.process
    type: entity
    name: process
    stability: release_candidate
    brief: The process.
    attributes:
      - { ref: process.pid, role: identifying, requirement_level: required }
      - { ref: process.creation.time, role: descriptive, requirement_level: required }
      - { ref: process.parent_pid, role: descriptive }
      - { ref: process.command, role: descriptive }
      - { ref: process.owner, role: descriptive }
      - { ref: process.executable.name, role: descriptive }
      - { ref: process.executable.path, role: descriptive }

  - id: entity.process.runtime
    type: entity
    name: process.runtime
    stability: development
    brief: Software that runs the program.
    attributes:
      - { ref: process.runtime.name, role: identifying }
      - { ref: process.runtime.version, role: descriptive }
      - { ref: process.runtime.description, role: descriptive }

  - id: entity.container
    type: entity
    name: container
    stability: development
    brief: The container.
    attributes:
      - { ref: container.id, role: identifying }

  - id: entity.container.runtime
    type: entity
    name: container.runtime
    stability: development
    brief: Software that runs the container.
    attributes:
      - { ref: container.runtime.name, role: identifying }

  - id: entity.cloud
    type: entity
    name: cloud
    stability: development
    brief: The cloud.
    attributes:
      - { ref: cloud.provider, role: identifying }
      - { ref: cloud.platform, role: descriptive }
      - { ref: cloud.region, role: descriptive }
      - { ref: cloud.account.id, role: descriptive }
      - { ref: cloud.resource_id, role: descriptive }

  - id: entity.k8s.cluster
    type: entity
    name: k8s.cluster
    stability: development
    brief: The Kubernetes cluster.
    attributes:
      - { ref: k8s.cluster.name, role: identifying }

  - id: entity.k8s.namespace
    type: entity
    name: k8s.namespace
    stability: development
    brief: The namespace.
    attributes:
      - { ref: k8s.namespace.name, role: identifying }

  - id: entity.k8s.node
    type: entity
    name: k8s.node
    stability: development
    brief: The Kubernetes node.
    attributes:
      - { ref: k8s.node.name, role: identifying }

  - id: entity.k8s.pod
    type: entity
    name: k8s.pod
    stability: development
    brief: The pod.
    attributes:
      - { ref: k8s.pod.name, role: identifying }
      - { ref: k8s.pod.uid, role: descriptive }

  - id: entity.k8s.container
    type: entity
    name: k8s.container
    stability: development
    brief: The container in the pod.
    attributes:
      - { ref: k8s.container.name, role: identifying }

  - id: entity.k8s.deployment
    type: entity
    name: k8s.deployment
    stability: development
    brief: The deployment.
    attributes:
      - { ref: k8s.deployment.name, role: identifying }
