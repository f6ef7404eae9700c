import assert from "node:assert/strict";
import { test } from "node:test";
import { chooseProxy, type ProxyVariables } from "./proxy.ts";

const both = { HTTPS_PROXY: "http://tunnel:3128", HTTP_PROXY: "http://plain:8080" };

function proxyOf(endpoint: string, environment: ProxyVariables): string | undefined {
  const { protocol, hostname, port } = new URL(endpoint);
  const target = { secure: protocol === "https:", host: hostname.replace(/^\[|\]$/g, ""), port: Number(port) };
  return chooseProxy(target, environment)?.display;
}

test("HTTPS_PROXY is used for https://, HTTP_PROXY for http://, and a single one for both", () => {
  assert.equal(proxyOf("https://c:4318", both), "http://tunnel:3128 (HTTPS_PROXY)");
  assert.equal(proxyOf("http://c:4318", both), "http://plain:8080 (HTTP_PROXY)");
  assert.equal(proxyOf("http://c:4318", { HTTPS_PROXY: "tunnel:3128" }), "http://tunnel:3128 (HTTPS_PROXY)");
  assert.equal(proxyOf("https://c:4318", { HTTP_PROXY: "https://plain" }), "https://plain:443 (HTTP_PROXY)");
  assert.equal(proxyOf("https://c:4318", {}), undefined);
});

test("names in lower case are accepted, too, and take precedence", () => {
  assert.equal(proxyOf("https://c:4318", { ...both, https_proxy: "http://l:1" }), "http://l:1 (HTTPS_PROXY)");
  assert.equal(proxyOf("https://c:4318", { ...both, no_proxy: "c" }), undefined);
});

test("NO_PROXY lists hosts with their subdomains, addresses, networks and ports; this machine never needs a proxy", () => {
  const cases: readonly (readonly [list: string, endpoint: string, isDirect: boolean])[] = [
    ["*", "https://c:4318", true],
    ["example.com", "https://otlp.example.com:443", true],
    [".example.com", "https://example.com:443", true],
    ["*.example.com", "https://otlp.EXAMPLE.com:443", true],
    ["example.com", "https://notexample.com:443", false],
    ["a, c:4318 b", "https://c:4318", true],
    ["c:4317", "https://c:4318", false],
    ["10.0.0.0/8", "https://10.1.2.3:4318", true],
    ["10.0.0.0/8", "https://11.1.2.3:4318", false],
    ["10.1.2.3", "https://10.1.2.3:4318", true],
    ["2001:db8::/32", "https://[2001:db8::7]:4318", true],
    ["", "https://127.0.0.1:4318", true],
    ["", "http://localhost:4318", true],
    ["", "http://[::1]:4318", true],
  ];
  for (const [list, endpoint, isDirect] of cases) {
    assert.equal(proxyOf(endpoint, { ...both, NO_PROXY: list }) === undefined, isDirect, `${list} ${endpoint}`);
  }
});

test("a proxy's password is never shown", () => {
  const proxy = chooseProxy({ secure: true, host: "c", port: 1 }, { HTTPS_PROXY: "http://ann:s%40cret@p:3128" });
  assert.equal(proxy?.authorization?.reveal(), `Basic ${Buffer.from("ann:s@cret").toString("base64")}`);
  assert.doesNotMatch(JSON.stringify(proxy), /cret/);
});
