"""A server of gRPC, and a client that calls it."""
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from os import environ

import grpc

secret = environ["SECRET"]
address = f"127.0.0.1:{environ['PORT']}"
methods = {
    "Get": grpc.unary_unary_rpc_method_handler(lambda request, _: request),
    "Fail": grpc.unary_unary_rpc_method_handler(lambda _, context: context.abort(grpc.StatusCode.INTERNAL, secret)),
}
server = grpc.server(ThreadPoolExecutor(4), [grpc.method_handlers_generic_handler("shop.Orders", methods)])
server.add_insecure_port(address)
server.start()
with grpc.insecure_channel(address) as channel:
    get = channel.unary_unary("/shop.Orders/Get")
    for call in [get.future(secret.encode() * 5000, metadata=[("key", secret)]) for _ in range(20)]:
        call.result()
    with suppress(grpc.RpcError):
        channel.unary_unary("/shop.Orders/Fail")(b"")
server.stop(None).wait()
