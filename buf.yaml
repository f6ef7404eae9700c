version: v2
modules:
  - path: proto
lint:
  use: [STANDARD]
  # The services of kinds share requests and return the object itself (proto/blixard/v1/object.proto).
  except: [RPC_REQUEST_RESPONSE_UNIQUE, RPC_REQUEST_STANDARD_NAME, RPC_RESPONSE_STANDARD_NAME]
  # Wire-compatible subsets of services that others define: their names are not ours to choose.
  ignore: [proto/etcd, proto/grpc, proto/opentelemetry]
breaking:
  use: [WIRE_JSON]
