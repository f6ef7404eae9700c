/**
 * Lets HAProxy read each new certificate first without any rights. One that it refuses would keep a new process from
 * starting, so the one before it stays in use.
 */
import { rmSync } from "node:fs";
import { BlixardError, causeChain } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import { makeProgramDirectory } from "#process/keeper/program-directory.ts";
import { runCommand } from "#process/run.ts";
import { type HaproxyLaunch, prepareHaproxy, readHaproxyVersion } from "../haproxy/haproxy-program.ts";
import { section } from "../haproxy/quote.ts";
import { TLS_LINES } from "./plan-configuration.ts";
import type { ProxyCertificate, ProxyGoal, ProxyProblem } from "./proxy-goal.ts";

/** Its folder must be in memory. */
type Place = Pick<HaproxyLaunch, "dir" | "user" | "tools">;
/** Why HAProxy refuses each PEM text, or undefined. */
type Verdicts = Map<string, string | undefined>;

const CHECK_TIMEOUT_MS = 60_000;

export function createCertificateCheck() {
  const verdicts: Verdicts = new Map();
  let judgedBy = "";

  /** @param earlier the certificates that were in use. @throws BlixardError TOOL_MISSING */
  return async function check(goal: ProxyGoal, earlier: readonly ProxyCertificate[], place: Place) {
    const pems = new Set([...goal.certificates, ...earlier].flatMap(({ pem }) => pem ?? []));
    const version = readHaproxyVersion(place.tools);
    for (const pem of verdicts.keys()) if (version !== judgedBy || !pems.has(pem)) verdicts.delete(pem);
    judgedBy = version;
    // If HAProxy gives no verdict, what is in use stays so, and the next call tries again.
    const inUse = new Set(earlier.map(({ pem }) => pem));
    const [known, others] = [pems.intersection(inUse), pems.difference(inUse)];
    await succeeds(judge([...known.difference(verdicts)], verdicts, place));
    const failure = await judge([...others.difference(verdicts)], verdicts, place).then(
      () => undefined,
      (error: unknown) => causeChain(error).join(": "),
    );
    const reasonOf = ({ pem = "" }: ProxyCertificate) =>
      others.has(pem) && !verdicts.has(pem) ? failure : verdicts.get(pem);
    const problems: ProxyProblem[] = [];
    const certificates = goal.certificates.map((certificate) => {
      const { id, name } = certificate;
      const reason = reasonOf(certificate);
      if (reason === undefined) return certificate;
      const pem = earlier.find((other) => other.id === id && reasonOf(other) === undefined)?.pem;
      const effect = pem === undefined ? "Its routes do not answer" : "The one before it stays in use";
      problems.push({
        networkIds: goal.routes.filter(({ certificateId }) => certificateId === id).map(({ networkId }) => networkId),
        text: `The proxy refuses certificate ${name}: ${reason}. ${effect}. Use a chain and a key that belong together, with ECDSA, or RSA of at least 2048 bits.`,
      });
      return { ...certificate, pem };
    });
    return { goal: { ...goal, certificates }, problems };
  };
}

/** HAProxy stops at the first one that it refuses, so this halves the list until that one is alone. */
async function judge(pems: readonly string[], verdicts: Verdicts, place: Place): Promise<void> {
  if (pems.length === 0) return;
  const reason = await findRefusal(pems, place);
  if (reason === undefined || pems.length === 1) return pems.forEach((pem) => verdicts.set(pem, reason));
  await judge(pems.slice(0, pems.length >> 1), verdicts, place);
  await judge(pems.slice(pems.length >> 1), verdicts, place);
}

async function findRefusal(pems: readonly string[], place: Place): Promise<string | undefined> {
  const files = new Map(pems.map((pem, index) => [`${index}.pem`, pem]));
  files.set("list", [...files.keys()].map((name) => `${name} check.invalid\n`).join(""));
  const frontend = section("frontend check", ["timeout client 1s", "bind :443 ssl crt-list list"]);
  const configuration = `${section("global", ["maxconn 10", ...TLS_LINES])}${frontend}`;
  makeProgramDirectory(place.dir, place.user.gid);
  try {
    const command = prepareHaproxy({ ...place, configuration, files, rules: {} });
    const { code, stderr } = await runCommand({
      ...command,
      args: [...command.args, "-c"],
      timeoutMs: CHECK_TIMEOUT_MS,
    });
    if (code === 0) return undefined;
    const alert = /^\[ALERT\].* : (.+?)\.?$/m.exec(stderr.replaceAll(/\s*\n +/g, " "))?.[1];
    if (alert === undefined)
      throw new BlixardError("TOOL_FAILED", `HAProxy cannot test certificates: ${stderr.trim()}`);
    return alert.replaceAll(/ '\d+\.pem[.\w]*'/g, "");
  } finally {
    rmSync(place.dir, { recursive: true, force: true });
  }
}
