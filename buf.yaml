version: v2
modules:
  - path: proto
lint:
  use: [STANDARD]
  # The services of kinds share requests and return the object itself (proto/blixard/v1/object.proto).
  except: [RPC_REQUEST_RESPONSE_UNIQUE, RPC_REQUEST_STANDARD_NAME, RPC_RESPONSE_STANDARD_NAME]
  # Wire-compatible subsets of services that others define: their names are not ours to choose.
  ignore: [proto/etcd, proto/grpc, proto/opentelemetry]
# test/compatibility.test.ts compares all messages with those of each release: stored records, calls between nodes, and the API.
breaking:
  use:
    - WIRE_JSON
    # WIRE_JSON lets all of these disappear, although older nodes and clients still call them.
    - PACKAGE_NO_DELETE
    - PACKAGE_SERVICE_NO_DELETE
    - RPC_NO_DELETE
    # No field refers to a stored record, so under a new name it could change unnoticed.
    - PACKAGE_MESSAGE_NO_DELETE
    # With or without `optional`, the same bytes mean "not set" or zero.
    - FIELD_SAME_CARDINALITY
