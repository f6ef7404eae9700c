/** A certificate lets routes answer HTTPS. A user gives it, or the leader orders it (`src/control/certificate/`). */
import { create } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import {
  type Certificate,
  type CertificateAssigned,
  CertificateAssignedSchema,
  CertificateSchema,
  CertificateService,
  type CertificateSpec,
  ServedCertificateSchema,
} from "#gen/api/blixard/v1/certificate_pb.ts";
import { powerOfHost } from "#model/access/host-access.ts";
import { MAXIMUM_PEM_LENGTH, parseChain, parseKey } from "#model/certificate/pem.ts";
import { covers, requireCovered, requireValidAt, type WebCertificate } from "#model/certificate/web-certificate.ts";
import { invalid } from "#model/names.ts";
import { parseHostName } from "#model/network/host-name.ts";
import type { EdgeCertificate } from "#model/network/network.ts";
import { type TextField, wordsField } from "#model/vm/vm-field-kinds.ts";
import { minuteText, timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import { nextOrderOf, stateOfCertificate, uncoveredHosts } from "./certificate-schedule.ts";
import { heldParts, WHOLE } from "../../claims.ts";
import { type Claim, defineKind, type Kind, type KindView, nameOf, type ObjectOf } from "../../kind.ts";
import { claimOfHost, claimOfListener } from "../ingress-claims.ts";

/** Each name is a claim, and one transaction must be able to replace all of them. */
export const MAXIMUM_HOSTS = 25;

export const certificateKind: Kind<Certificate> = defineKind({
  name: "certificate",
  plural: "certificates",
  summary: "TLS certificates of routes, given or ordered by ACME",
  example: ["shop", "--host", "shop.example.com"],
  examples: {
    "Let the cluster order and renew it": "blixard certificate create shop --host shop.example.com",
    "Use a certificate that you have": "blixard certificate create shop --chain-file fullchain.pem --key-file key.pem",
  },
  schema: CertificateSchema,
  service: CertificateService,
  fields: {
    hosts: wordsField({
      title: "Hosts",
      summary: "Host names for which the cluster orders the certificate by ACME. A given chain must cover them",
      option: "host",
      placeholder: "NAME",
      pattern: /^.{1,254}$/,
      expectation: "a host name such as shop.example.com",
    }),
    chain: pemField("Chain", "Your certificate and then its issuers, in PEM"),
    key: pemField("Key", "The certificate's private key, in PEM and without a passphrase"),
  },
  changeable: ["hosts", "chain", "key"],
  secretPurposes: { key: "tls-key" },
  normalize,
  assign: (certificate, view) =>
    certificate.spec.chain === "" ? assignOrdered(certificate, view) : assignGiven(certificate, view),
  // A given certificate claims nothing. It is shown only for the hosts of its routes, and these have the claims.
  claims: ({ metadata, spec }) =>
    spec.chain === ""
      ? [...spec.hosts.map((host) => claimOfHost(metadata.project, host, "spec.hosts")), claimOfListener("http")]
      : [],
  powers: ({ chain, hosts }) => (chain === "" ? hosts.map((host) => powerOfHost("spec.hosts", host)) : []),
  withdraws,
  afterKeyLoss: (certificate) => ({ ...certificate, assigned: create(CertificateAssignedSchema) }),
  status(certificate, view, nowMs) {
    const next = nextOrderOf(certificate, nowMs);
    const routes = Array.from(view.usersOf(nameOf(certificateKind, certificate)).values(), ({ name }) => name);
    return {
      state: stateOfCertificate(certificate, nowMs),
      nextOrderTime: next && timeToMessage(next.timeMs),
      routes: routes.toSorted(),
    };
  },
  columns: [
    { title: "Hosts", text: (certificate) => namesOf(certificate).join(" ") },
    { title: "Source", text: ({ spec }) => (spec.chain === "" ? "ACME" : "given") },
    { title: "State", text: ({ status }) => status?.state ?? "" },
    { title: "Expires", text: ({ assigned }) => minuteText(assigned?.served?.expiryTime) },
    { title: "Routes", text: ({ status }) => status?.routes.join(" ") ?? "" },
  ],
  details({ assigned, status }) {
    const { served, order } = assigned ?? {};
    return [
      ["Issuer", served?.issuer ?? ""],
      ["Fingerprint", served?.fingerprint ?? ""],
      ["Last order", order === undefined ? "" : `${order.state.replace("_", " ")}, ${minuteText(order.time)}`],
      ["Trace of the order", order?.traceId ?? ""],
      ["Next order", order?.state === "running" ? "" : minuteText(status?.nextOrderTime)],
    ];
  },
  explain,
  warnings,
  isFailing: ({ assigned, status }) => assigned?.served === undefined || status?.state === "expired",
  delivery: {
    groups: ({ metadata }) => [{ kind: "certificate", name: metadata.name }],
    isEverywhere: () => true,
    ignoresUsers: true,
  },
});

/** Returns the names that it covers, or will cover when it is issued. */
export function namesOf({ spec, assigned }: ObjectOf<Certificate>): readonly string[] {
  return spec.chain === "" ? spec.hosts : (assigned?.served?.names ?? []);
}

/** A route has this claim while it needs the certificate for its host. */
export function claimOfCoverage(project: string, name: string, host: string): Claim {
  const hint = `The certificate must cover ${host} until the route has another host or certificate.`;
  return {
    scope: "covered-host",
    value: `${project}/${name}`,
    part: host,
    description: `the name ${host}, which the certificate would lose,`,
    hint,
  };
}

/** @param certificate with its secrets */
export function certificateOf(certificate: ObjectOf<Certificate>): EdgeCertificate {
  const { id, project, name } = certificate.metadata;
  const { served, servedKey, challengeThumbprint } = assignedOf(certificate);
  return {
    id,
    project,
    name,
    hosts: namesOf(certificate),
    pendingHosts: uncoveredHosts(certificate),
    issued: served && { chainPem: served.chain, keyPem: servedKey, expiryTimeMs: timeFromMessage(served.expiryTime) },
    challengeThumbprint: challengeThumbprint || undefined,
  };
}

export function assignedOf({ assigned }: Certificate): CertificateAssigned {
  return assigned ?? create(CertificateAssignedSchema);
}

/** Returns the part of `assigned` with which nodes serve the certificate. @param receiveTimeMs absent for a given one */
export function serve(certificate: WebCertificate, receiveTimeMs?: number) {
  const { chainPem: chain, keyPem, names, issuer, fingerprint, startTimeMs, expiryTimeMs } = certificate;
  const times = {
    startTime: timestampFromMs(startTimeMs),
    expiryTime: timestampFromMs(expiryTimeMs),
    receiveTime: receiveTimeMs === undefined ? undefined : timeToMessage(receiveTimeMs),
  };
  const served = create(ServedCertificateSchema, { chain, names: [...names], issuer, fingerprint, ...times });
  return { served, servedKey: keyPem.reveal() };
}

/** @throws BlixardError INVALID_ARGUMENT */
export function parseHosts(texts: readonly string[], field: string): string[] {
  if (texts.length > MAXIMUM_HOSTS)
    throw invalid(field, `${texts.length} host names are too many`, `Use at most ${MAXIMUM_HOSTS} in one certificate.`);
  return [...new Set(texts.map((text) => parseHostName(text, field)))].toSorted();
}

function pemField(title: string, summary: string): TextField {
  function parse(value: unknown = "", path: string): string {
    if (typeof value === "string" && value.length <= MAXIMUM_PEM_LENGTH) return value;
    throw invalid(path, `it is longer than ${MAXIMUM_PEM_LENGTH} characters`, "Check that it is the right file.");
  }
  return {
    title,
    summary,
    kind: "text",
    default: "",
    maximumLength: MAXIMUM_PEM_LENGTH,
    isFromFile: true,
    isPem: true,
    parse,
  };
}

function normalize(spec: CertificateSpec): CertificateSpec {
  const hosts = parseHosts(spec.hosts, "spec.hosts");
  const hint = "Give --host NAME to order a certificate, or both --chain-file FILE and --key-file FILE.";
  if (spec.chain !== "" && spec.key !== "")
    return { ...spec, hosts, chain: parseChain(spec.chain).join(""), key: parseKey(spec.key) };
  if (spec.chain !== "") throw invalid("spec.key", "the chain needs its key", hint);
  if (spec.key !== "") throw invalid("spec.chain", "the key needs its chain", hint);
  if (hosts.length === 0) throw invalid("spec.hosts", "a certificate needs host names or a chain", hint);
  const wildcard = hosts.find((host) => host.startsWith("*"));
  if (wildcard === undefined) return { ...spec, hosts };
  throw invalid(
    "spec.hosts",
    `${wildcard} cannot be ordered, because an HTTP challenge proves only one name`,
    "List the names, or give a wildcard certificate with --chain-file and --key-file.",
  );
}

function assignGiven({ metadata, spec, assigned }: ObjectOf<Certificate>, view: KindView): CertificateAssigned {
  const given = view.readCertificate(spec.chain, spec.key);
  // The labels of a certificate can still change after it has expired.
  if (given.chainPem !== assigned?.served?.chain) requireValidAt(given, timeFromMessage(metadata.updated?.time));
  requireCovered(given, spec.hosts);
  return create(CertificateAssignedSchema, serve(given));
}

/** What is served stays until the leader has a successor. The failures of other names no longer count. */
function assignOrdered(certificate: ObjectOf<Certificate>, view: KindView): CertificateAssigned {
  const before = view.objectById(certificateKind, certificate.metadata.id);
  if (before === undefined) return borrowServed(certificate, view);
  const hasSameHosts = before.spec.hosts.join() === certificate.spec.hosts.join();
  return hasSameHosts ? assignedOf(certificate) : { ...assignedOf(certificate), order: undefined };
}

/** It begins with what routes show for its names now, so that they can change to it before it is issued. */
function borrowServed({ metadata, spec }: ObjectOf<Certificate>, view: KindView): CertificateAssigned {
  const { project, updated } = metadata;
  const lenders = view.objects(certificateKind, { project }).flatMap((other) => {
    const { served, servedKey } = assignedOf(other);
    if (served === undefined || timeFromMessage(served.expiryTime) <= timeFromMessage(updated?.time)) return [];
    const routed = heldParts(view, claimOfCoverage(project, other.metadata.name, WHOLE));
    const count = spec.hosts.filter((host) => routed.has(host) && covers(served.names, host)).length;
    return count === 0 ? [] : [{ count, part: { served: { ...served, receiveTime: undefined }, servedKey } }];
  });
  return create(CertificateAssignedSchema, [...lenders].toSorted((a, b) => b.count - a.count)[0]?.part);
}

function withdraws(before: ObjectOf<Certificate>, after: ObjectOf<Certificate>, view: KindView): readonly Claim[] {
  const claimOf = (host: string): Claim => claimOfCoverage(before.metadata.project, before.metadata.name, host);
  const isLost = (host: string): boolean => !covers(namesOf(after), host);
  const lost = namesOf(before).find(isLost);
  if (lost === undefined) return [];
  // Any one claim makes the transaction fail if a route has been added meanwhile.
  return [...new Set([lost, ...heldParts(view, claimOf(lost))])].filter(isLost).map(claimOf);
}

function explain({ spec, assigned, status }: ObjectOf<Certificate>): string {
  const { served, order } = assigned ?? {};
  const present =
    served === undefined
      ? "It is not issued yet."
      : `Its issuer is "${served.issuer}", and it covers ${served.names.join(", ")} until ${minuteText(served.expiryTime)}.`;
  if (spec.chain !== "") return `${present} It was given, so the cluster does not renew it.`;
  const next =
    order?.state === "running"
      ? "An order is running."
      : `The next order is due at ${minuteText(status?.nextOrderTime)}.`;
  return `${present} ${next}${order?.traceId ? ` The trace of the latest order is ${order.traceId}.` : ""}`;
}

function warnings(certificate: ObjectOf<Certificate>): readonly string[] {
  const { metadata, spec, status } = certificate;
  if (status === undefined) return [];
  const { served, order, obstacle } = assignedOf(certificate);
  const fix =
    spec.chain === ""
      ? ""
      : ` Replace it with \`blixard certificate update ${metadata.name} --chain-file FILE --key-file FILE\`.`;
  const missing = uncoveredHosts(certificate).join(", ");
  return [
    status.state === "expired" ? `It expired at ${minuteText(served?.expiryTime)}, so clients refuse it.${fix}` : "",
    status.state === "expiring" ? `It expires at ${minuteText(served?.expiryTime)}.${fix}` : "",
    spec.chain !== "" && served === undefined ? `A recovery has lost its key.${fix}` : "",
    missing && `It is not issued for ${missing} yet. \`blixard explain certificate ${metadata.name}\` shows its order.`,
    order?.problem ? `The last order failed: ${order.problem}.` : "",
    obstacle,
  ].filter(Boolean);
}
