// Sends spans and metrics with Go's SDK, over HTTP. It takes its endpoint from the environment.
package main

import (
	"context"
	"errors"
	"log"
	"os"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetrichttp"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/propagation"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	traces := sdktrace.NewTracerProvider(sdktrace.WithBatcher(must(otlptracehttp.New(ctx))))
	meters := sdkmetric.NewMeterProvider(sdkmetric.WithReader(sdkmetric.NewPeriodicReader(must(otlpmetrichttp.New(ctx)))))
	tracer := traces.Tracer("shop")

	parent := propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{"traceparent": os.Getenv("TRACEPARENT")})
	_, joined := tracer.Start(parent, "joined")
	must(meters.Meter("shop").Int64Counter("shop.orders", metric.WithUnit("{order}"), metric.WithDescription("Orders."))).Add(ctx, 3)
	joined.End()
	_, alone := tracer.Start(ctx, "alone")
	alone.SetAttributes(attribute.String("blixard.vm.name", "forged"))
	alone.End()
	must(0, errors.Join(traces.Shutdown(ctx), meters.Shutdown(ctx)))
}
