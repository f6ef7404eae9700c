import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { AccessToken } from "#model/access/access.ts";
import { Secret } from "#base/secret.ts";
import { parseInvitation } from "./invitation.ts";
import {
  checkToken,
  deriveJoinToken,
  formatJoinToken,
  hashTokenSecret,
  newTokenId,
  parseJoinToken,
} from "./join-token.ts";
import { createAuthority } from "./certificates.ts";

const authority = await createAuthority({ clusterId: "c1", signs: "nodes", nowMs: 0, signFromMs: 0 });
const token = deriveJoinToken(authority, newTokenId());
const value: AccessToken = {
  id: token.id,
  secretHash: hashTokenSecret(token.secret),
  role: "operator",
  name: undefined,
  createTimeMs: 0,
  expireTimeMs: 3_600_000,
  use: undefined,
};
const stored = { value };
const claim = { secret: token.secret, wants: "user", keyFingerprint: "laptop", nowMs: 1_000 } as const;

describe("a token", () => {
  it("is one text that is easy to copy, and never appears in a log", () => {
    const text = formatJoinToken(token);
    assert.match(text.reveal(), /^blx1\.[\w-]{43}\.[0-9a-f]{12}\.[\w-]{22}$/);
    assert.equal(String(text), "[redacted]");
    const parsed = parseJoinToken(text.reveal());
    assert.deepEqual({ ...parsed, secret: parsed.secret.reveal() }, { ...token, secret: token.secret.reveal() });
  });

  it("that was not copied completely is refused without being shown", () => {
    const text = formatJoinToken(token).reveal();
    for (const part of ["", text.slice(0, -1), `${text}x`, text.replace("blx1", "blx2"), ` ${text}`]) {
      assert.throws(() => parseJoinToken(part), { code: "TOKEN_INVALID", message: "the token is incomplete" });
    }
  });

  it("may contain its address twice, as after replacing TOKEN in TOKEN@HOST:PORT with the printed text", () => {
    const text = formatJoinToken(token).reveal();
    const { text: sent, address } = parseInvitation(`${text}@10.0.0.1:7001@10.0.0.2:7001`);
    assert.deepEqual([sent, address], [text, { host: "10.0.0.2", port: 7001 }]);
  });

  it("can be used once; the same key can repeat the request, because a response can be lost", () => {
    assert.equal(checkToken(stored, claim), stored);
    const used = {
      value: { ...value, use: { timeMs: 0, name: "alice", keyFingerprint: "laptop" } },
    };
    assert.equal(checkToken(used, claim), used);
    const other = { ...claim, keyFingerprint: "thief" };
    assert.throws(() => checkToken(used, other), { code: "TOKEN_INVALID", message: /used by alice at 1970/ });
  });

  it("is refused if it is wrong, unknown or expired", () => {
    const refused = (message: RegExp) => ({ code: "TOKEN_INVALID", message, hint: /access create/ });
    const wrong = { ...claim, secret: new Secret("A".repeat(22)) };
    assert.throws(() => checkToken(stored, wrong), refused(/is wrong, has expired or was revoked/));
    assert.throws(() => checkToken(undefined, claim), refused(/is wrong, has expired or was revoked/));
    assert.throws(() => checkToken(undefined, { ...claim, secret: new Secret("") }), refused(/is wrong/));
    assert.throws(
      () => checkToken(stored, { ...claim, nowMs: 3_600_000 }),
      refused(/expired at 1970-01-01T01:00.*shows 1970-01-01T01:00/),
    );
  });
});
