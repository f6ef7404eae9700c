/** Node.js brings real implementations of HTTP/2 and TLS. These tests read what they write, without a network. */
import assert from "node:assert/strict";
import { once } from "node:events";
import http2 from "node:http2";
import { duplexPair } from "node:stream";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { connect } from "node:tls";
import { Tap } from "#test/support/calls/tap.ts";

/** Returns the two ends of a connection that the tap sees. */
function tappedPair(tap: Tap): ReturnType<typeof duplexPair> {
  const line = tap.connect();
  const [[client, fromClient], [server, fromServer]] = [duplexPair(), duplexPair()];
  fromClient.on("data", (chunk: Buffer) => tap.play(line, ["client", chunk])).pipe(fromServer);
  fromServer.on("data", (chunk: Buffer) => tap.play(line, ["server", chunk])).pipe(fromClient);
  return [client, server];
}

test("headers that nghttp2 has compressed are read, also after its table has evicted entries many times", async () => {
  const tap = new Tap();
  const [client, server] = tappedPair(tap);
  const serving = http2.performServerHandshake(server).on("stream", (stream, headers) => {
    stream.respond({ ":status": Number(headers["x-status"]) }, { endStream: true });
  });
  const session = http2.connect("http://shop.example", { createConnection: () => client });
  const words = ["abcdefg/hijk", "lmnopqr/stu", "vwaxyaz", "ABCDEFG", "HIJKLMN", "OPQRSTU", "VWXYZ", "a-b_c.d/~e,f:g"];
  const expected: unknown[] = [];
  for (let index = 0; index < 300; index++) {
    const path = `/${words[index % words.length]}/${987_650 + index}`;
    const status = String([200, 201, 404, 503][index % 4]);
    const spanId = (index + 1).toString(16).padStart(16, "0");
    const request = session.request({
      ":path": `${path}?q=!"#$%&'()*+;<=>@[\\]^{|}`,
      traceparent: `00-${"ab".repeat(16)}-${spanId}-01`,
      "x-status": status,
      // The largest one needs a further frame.
      "x-filler": `${index}`.repeat(index === 150 ? 10_000 : 20),
    });
    await buffer(request);
    expected.push([path, status, spanId]);
  }
  session.destroy();
  serving.destroy();
  assert.deepEqual(
    tap.ended.map(({ path, status, trace }) => [path, status, trace?.spanId]),
    expected,
  );
  assert.deepEqual([tap.losses, tap.ended[0]?.connection.serverName], [[], "shop.example"]);
});

test("the name of the server is found in OpenSSL's greeting", async () => {
  const tap = new Tap();
  const [client, server] = tappedPair(tap);
  const socket = connect({ socket: client, servername: "api.example" });
  await once(server, "data");
  socket.destroy();
  assert.deepEqual(
    [...tap.open].map(({ shape, connection }) => [shape.text, connection.serverName]),
    [["handshake", "api.example"]],
  );
});
