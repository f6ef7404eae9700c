// The shop is a small web service with OpenTelemetry's usual instrumentation. It knows nothing about Blixard.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"go.opentelemetry.io/contrib/bridges/otelslog"
	"go.opentelemetry.io/contrib/instrumentation/net/http/otelhttp"
)

// A fault turns the shop into a bad version. README.md lists the values.
var fault = os.Getenv("SHOP_FAULT")

var logger = otelslog.NewLogger("shop")

func main() {
	log.SetFlags(0)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	stopTelemetry := startTelemetry(ctx)
	orders := openOrders(ctx)
	if slices.Contains(os.Args[1:], "migrate") {
		if err := errors.Join(orders.migrate(ctx), stopTelemetry(ctx)); err != nil {
			log.Fatal(err)
		}
		log.Print("The database has the table of orders.")
		return
	}

	routes := http.NewServeMux()
	routes.HandleFunc("GET /health", checkHealth)
	routes.HandleFunc("GET /", greet)
	routes.HandleFunc("GET /orders", orders.list)
	routes.HandleFunc("POST /orders", orders.place)
	server := http.Server{Addr: ":8080", Handler: otelhttp.NewHandler(routes, "shop"), ReadHeaderTimeout: time.Minute}
	go func() {
		if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
			log.Fatal(err)
		}
	}()
	log.Print("The shop listens on port 8080.")
	if fault == "crash" {
		time.AfterFunc(10*time.Second, func() { log.Fatal("The shop has lost its stock list.") })
	}

	<-ctx.Done()
	ending, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := errors.Join(server.Shutdown(ending), stopTelemetry(ending)); err != nil {
		log.Print(err)
	}
}

// checkHealth does not ask the database: while that is away, new members would not help.
func checkHealth(response http.ResponseWriter, _ *http.Request) {
	if fault == "check" {
		http.Error(response, "The shop is not ready.", http.StatusServiceUnavailable)
	}
}

func greet(response http.ResponseWriter, request *http.Request) {
	switch {
	case fault == "hang":
		select {}
	case fault == "slow":
		time.Sleep(time.Second)
	case fault == "errors" && rand.IntN(5) == 0:
		logger.ErrorContext(request.Context(), "The price is missing.")
		http.Error(response, "The price is missing.", http.StatusInternalServerError)
		return
	}
	fmt.Fprintf(response, "<h1>%s</h1>\n", hostName())
}

// hostName asks each time, because a VM from a template gets its name after the program has started.
func hostName() string {
	name, _ := os.Hostname()
	return name
}
