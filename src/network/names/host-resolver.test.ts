import assert from "node:assert/strict";
import { test } from "node:test";
import { parseResolvConf } from "./host-resolver.ts";

test("the host's resolver has its first three servers and its last search domains", () => {
  const servers = ["bad", "10.0.0.1 # first", "fe80::1%eth0", "10.0.0.3", "10.0.0.4"].map(
    (text) => `nameserver\t${text}`,
  );
  const text = ["domain old.example", ";nameserver 10.0.0.9", ...servers, "search . Corp.Example. a,b=c lan"].join(
    "\n",
  );
  assert.deepEqual(parseResolvConf(text, "node.own.example"), {
    nameServers: ["10.0.0.1", "fe80::1%eth0", "10.0.0.3"],
    searchDomains: ["corp.example", "lan"],
  });
});

test("a host without search domains uses the domain of its own name", () => {
  assert.deepEqual(parseResolvConf("", "node.corp.example").searchDomains, ["corp.example"]);
  assert.deepEqual(parseResolvConf("search .", "node.corp.example").searchDomains, []);
  assert.deepEqual(parseResolvConf("", "node").searchDomains, []);
});
