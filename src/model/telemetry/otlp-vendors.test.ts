import assert from "node:assert/strict";
import { test } from "node:test";
import { otlpVendorOf } from "./otlp-vendors.ts";

test("vendors are recognized by the host of their endpoint, in any notation", () => {
  const grafana = { protocol: "http/protobuf", basePath: "/otlp" };
  const datadog = { temporality: "delta" };
  const intake = { ...datadog, protocol: "http/protobuf" };
  for (const [endpoint, vendor] of [
    ["https://otlp.datadoghq.com", intake],
    ["https://otlp.us5.datadoghq.com/v1/metrics", intake],
    ["otlp.datadoghq.eu:443", intake],
    ["https://otlp-gateway-prod-us-central-0.grafana.net:443", grafana],
    ["https://OTLP-GATEWAY-prod-eu-west-2.grafana.net/otlp", grafana],
    ["otlp-gateway-prod-us-central-0.grafana.net:443", grafana],
    ["http://datadog-agent:4317", datadog],
    ["datadog-agent:4317", datadog],
    ["http://datadog-agent.monitoring.svc.cluster.local:4318", datadog],
  ] as const) {
    assert.partialDeepStrictEqual(otlpVendorOf(endpoint), vendor, endpoint);
  }
});

test("a host that only resembles a vendor's is not recognized", () => {
  for (const endpoint of [
    "https://otlp-gateway-prod.grafana.net.evil.example",
    "https://grafana.net",
    "https://otlp.datadoghq.com.evil.example",
    "http://not-datadog-agent:4317",
    "http://datadog-agents:4317",
    "http://collector:4317/datadog-agent",
    "http://[::1]:4317",
    "not a URL",
    "",
  ]) {
    assert.equal(otlpVendorOf(endpoint), undefined, endpoint);
  }
});
