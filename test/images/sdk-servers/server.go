// Serves HTTP, or gRPC if it has an argument.
package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path"
	"time"

	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"go.opentelemetry.io/contrib/instrumentation/net/http/otelhttp"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetrichttp"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func work(name string) (int, codes.Code) {
	switch name {
	case "missing":
		return 404, codes.NotFound
	case "fail":
		return 500, codes.Internal
	case "slow":
		time.Sleep(300 * time.Millisecond)
	}
	return 200, codes.OK
}

func answerCall(_ any, stream grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(stream)
	if _, code := work(path.Base(method)); code != codes.OK {
		return status.Error(code, "")
	}
	return stream.SendMsg(&emptypb.Empty{})
}

func main() {
	ctx := context.Background()
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithBatcher(must(otlptracehttp.New(ctx)))))
	otel.SetMeterProvider(metric.NewMeterProvider(metric.WithReader(metric.NewPeriodicReader(must(otlpmetrichttp.New(ctx))))))
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	fmt.Println("port", listener.Addr().(*net.TCPAddr).Port)
	if len(os.Args) > 1 {
		panic(grpc.NewServer(grpc.StatsHandler(otelgrpc.NewServerHandler()), grpc.UnknownServiceHandler(answerCall)).Serve(listener))
	}
	routes := http.NewServeMux()
	for _, name := range []string{"health", "ok", "missing", "fail", "slow"} {
		routes.HandleFunc("GET /"+name, func(response http.ResponseWriter, _ *http.Request) {
			code, _ := work(name)
			response.WriteHeader(code)
		})
	}
	panic(http.Serve(listener, otelhttp.NewHandler(routes, "server")))
}
