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

	routes := http.NewServeMux()
	routes.HandleFunc("GET /health", checkHealth)
	routes.HandleFunc("GET /", greet)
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
	// A VM from a template gets its host name after the program has started.
	host, _ := os.Hostname()
	fmt.Fprintf(response, "<h1>%s</h1>\n", host)
}
