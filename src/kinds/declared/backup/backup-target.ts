/**
 * A backup target is a folder that all nodes share, or a prefix of an S3 bucket.
 *
 * A folder on one node would send all data through that node, and be lost with it. A new target is opened from every
 * node, so a wrong mount shows at once, and not at night.
 */
import { unlessThrown } from "#base/errors.ts";
import {
  type BackupTarget,
  BackupTargetSchema,
  BackupTargetService,
  type BackupTargetSpec,
} from "#gen/api/blixard/v1/backup_target_pb.ts";
import { Secret } from "#base/secret.ts";
import { MINIMUM_KEY_BYTES, s3Addressings, sseAlgorithms, type TargetAccess } from "#model/backup/archive.ts";
import { powersOfReach, reaches } from "#model/backup/endpoint-reach.ts";
import { invalid } from "#model/names.ts";
import { choiceField, flagField, textField } from "#model/vm/vm-field-kinds.ts";
import { minuteText } from "#wire/common-codec.ts";
import { defineKind, type Kind, type ObjectOf } from "../../kind.ts";
import { referenceText } from "../../secret-references.ts";
import { countFutureBackups, futureWarnings, lastResult, newest, scrubsOf } from "./backup-records.ts";

const S3_URL = /^s3:\/\/([a-z0-9][a-z0-9.-]{1,61}[a-z0-9])(?:\/([\w./-]*))?$/;
const CONNECTION = [
  "s3Endpoint",
  "s3Addressing",
  "reach",
  "region",
  "accessKeyId",
  "secretAccessKey",
  "sessionToken",
  "sse",
  "sseKmsKeyId",
] as const;
const BINARY = "base64:";
const NEW_KEY = "`blixard backup key create backup.key` makes one.";
const credential = { maximumLength: 256, pattern: /^[!-~]+$/, expectation: "text without spaces" };

export const backupTargetKind: Kind<BackupTarget> = defineKind({
  name: "backup-target",
  plural: "backup-targets",
  summary: "folders and S3 buckets that keep backups",
  example: ["nas", "/mnt/backups", "--no-encryption"],
  examples: {
    "Use a bucket, with the credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY":
      "blixard backup target create offsite s3://bucket/prefix --key-file backup.key",
    "Use a folder that is mounted on every node": "blixard backup target create nas /mnt/backups --no-encryption",
  },
  schema: BackupTargetSchema,
  service: BackupTargetService,
  fields: {
    url: textField({
      title: "URL",
      summary: "Its place: s3://BUCKET/PREFIX, or the absolute path of a folder that all nodes share",
      maximumLength: 512,
      expectation: "s3://BUCKET/PREFIX or an absolute path",
    }),
    key: textField({
      title: "Key",
      summary:
        "The key that encrypts the backups. `blixard backup key create` makes one. Without it, nobody can restore them",
      isFromFile: true,
      maximumLength: 8192,
      pattern: /^[ -~]+$/,
      expectation: "printable ASCII",
    }),
    noEncryption: flagField({
      title: "Not encrypted",
      summary: "Store backups without a key, and so without the values of secrets",
      default: false,
    }),
    s3Endpoint: textField({
      title: "S3 endpoint",
      summary: "Address of an S3 server other than Amazon's. `create` also takes it from AWS_ENDPOINT_URL",
      placeholder: "URL",
      maximumLength: 256,
      expectation: "an address such as https://s3.example.com",
    }),
    s3Addressing: choiceField({
      title: "S3 addressing",
      summary: "Where requests name the bucket: in the path, or in the host name (virtual-hosted style)",
      otherwise: "path with an S3 endpoint, and virtual at Amazon",
      choices: s3Addressings,
      default: undefined,
    }),
    reach: choiceField({
      title: "Reach",
      summary:
        "Where the S3 endpoint may be. A private address needs the right private-ranges; a node, loopback or IPv6 also the right nodes",
      otherwise: "public",
      choices: reaches,
      default: undefined,
    }),
    region: textField({
      title: "Region",
      summary: "Region of the bucket, if it is not us-east-1. `create` also takes it from AWS_REGION",
      placeholder: "REGION",
      maximumLength: 63,
      pattern: /^[a-z0-9-]+$/,
      expectation: "a name such as eu-central-1",
    }),
    accessKeyId: textField({
      ...credential,
      title: "Access key ID",
      summary: "ID of the access key for S3. `create` also takes it from AWS_ACCESS_KEY_ID",
      placeholder: "ID",
    }),
    secretAccessKey: textField({
      ...credential,
      title: "Secret access key",
      summary: "The secret access key for S3. `create` also takes it from AWS_SECRET_ACCESS_KEY",
      isFromFile: true,
    }),
    sessionToken: textField({
      ...credential,
      maximumLength: 8192,
      title: "Session token",
      summary: "The session token of temporary credentials for S3. `create` also takes it from AWS_SESSION_TOKEN",
      isFromFile: true,
    }),
    sse: choiceField({
      title: "Server-side encryption",
      summary: "How the S3 server encrypts new objects: with its own keys (SSE-S3), or with a KMS key (SSE-KMS)",
      otherwise: "the bucket's setting",
      choices: sseAlgorithms,
      default: undefined,
    }),
    sseKmsKeyId: textField({
      ...credential,
      maximumLength: 512,
      title: "KMS key",
      summary: "ID, alias or ARN of the key for server-side encryption with aws:kms",
      placeholder: "ID",
    }),
  },
  required: ["url"],
  changeable: CONNECTION,
  secretPurposes: {
    key: "backup-key",
    accessKeyId: "s3-key-id",
    secretAccessKey: "s3-secret-key",
    sessionToken: "s3-session-token",
  },
  normalize(spec) {
    const url = spec.url.replace(/(?<=[^/])\/+$/, "");
    if (url.startsWith("/")) checkFolder({ ...spec, url });
    else checkBucket({ ...spec, url });
    checkKey(spec);
    return { ...spec, url };
  },
  // Nodes open the folder with their own permissions, and connect from inside their network.
  powers({ url, s3Endpoint, s3Addressing, reach }) {
    // The other addressing leads to another host, so it needs the rights again.
    const value = s3Addressing === "virtual" ? s3Endpoint.replace("//", `//${S3_URL.exec(url)?.[1]}.`) : s3Endpoint;
    return [
      ...(url.startsWith("/") ? [{ right: "backup-targets", field: "spec.url", value: url } as const] : []),
      ...(s3Endpoint === "" ? [] : [{ right: "backup-targets", field: "spec.s3Endpoint", value } as const]),
      ...powersOfReach(reach, value),
    ];
  },
  // Each can lead to another place, or make all backups fail.
  weakensBackups: (before, after) => [...CONNECTION, "key" as const].find((name) => before[name] !== after[name]),
  status({ metadata }, { backups }, nowMs) {
    const inside = backups.inTargets.get(metadata.id);
    const { readTime, problem = "", unreadable = [] } = backups.listings.get(metadata.id) ?? {};
    const lastBackupTime = newest(inside?.values() ?? [])?.time;
    const futureBackupCount = countFutureBackups(inside?.values() ?? [], nowMs);
    const scrubs = scrubsOf(backups, metadata).filter(({ failure, scrub }) => !failure && !scrub?.isRecheck);
    const scrubTime = lastResult(scrubs)?.endTime;
    return {
      readTime,
      scrubTime,
      problem,
      unreadable,
      backupCount: inside?.size ?? 0,
      lastBackupTime,
      futureBackupCount,
    };
  },
  columns: [
    { title: "URL", text: ({ spec }) => spec.url },
    { title: "Key", text: keyText },
    { title: "Backups", text: ({ status }) => String(status?.backupCount ?? 0) },
    { title: "Last backup", text: ({ status }) => minuteText(status?.lastBackupTime) },
    { title: "Problem", text: ({ status }) => status?.problem ?? "" },
  ],
  details: ({ status }) => [
    ["Last read", minuteText(status?.readTime)],
    ["Last scrub", minuteText(status?.scrubTime)],
  ],
  warnings: ({ status }) => [
    ...(status?.problem ? [`It cannot be read: ${status.problem}.`] : []),
    ...(status?.unreadable ?? []).map((text) => `Backup ${text}.`),
    ...futureWarnings(status?.futureBackupCount),
  ],
  isFailing: ({ status }) => Boolean(status?.problem),
});

/** These fields mean nothing for a folder, so `get` and the console leave out their defaults. */
export function unusedFieldsOfTarget({ url }: BackupTargetSpec): readonly string[] {
  return url.startsWith("/") ? CONNECTION : [];
}

/** @param spec with its secrets */
export function accessOf(spec: BackupTargetSpec, project: string): TargetAccess {
  const [, bucket, prefix = ""] = S3_URL.exec(spec.url) ?? [];
  return {
    project,
    key: spec.noEncryption ? undefined : new Secret(keyOf(spec)),
    location:
      bucket === undefined
        ? { kind: "folder", path: spec.url }
        : {
            kind: "s3",
            bucket,
            prefix,
            endpoint: spec.s3Endpoint || undefined,
            addressing: s3Addressings.find((addressing) => addressing === spec.s3Addressing),
            reach: reaches.find((reach) => reach === spec.reach),
            region: spec.region || undefined,
            accessKeyId: spec.accessKeyId,
            secretAccessKey: new Secret(spec.secretAccessKey),
            sessionToken: spec.sessionToken === "" ? undefined : new Secret(spec.sessionToken),
            sse: sseAlgorithms.find((algorithm) => algorithm === spec.sse),
            sseKmsKeyId: spec.sseKmsKeyId || undefined,
          },
  };
}

function keyText({ metadata, spec }: ObjectOf<BackupTarget>): string {
  const named = metadata.secretReferences.find(({ field }) => field === "key");
  if (named !== undefined) return referenceText(named);
  return spec.noEncryption ? "none" : "set";
}

/** Returns the key in base64. */
function keyOf({ key }: BackupTargetSpec): string {
  return key.startsWith(BINARY) ? key.slice(BINARY.length) : btoa(key);
}

function checkKey(spec: BackupTargetSpec): void {
  if (spec.noEncryption) {
    if (spec.key === "") return;
    throw invalid("spec.key", "a target without encryption has no key", "Leave out the key, or --no-encryption.");
  }
  if (spec.key === "") {
    throw invalid("spec.key", "the target needs a key", `Give --key-file FILE or --no-encryption. ${NEW_KEY}`);
  }
  const length = unlessThrown(() => atob(keyOf(spec)).length);
  if (length === undefined) throw invalid("spec.key", `the text after "${BINARY}" is not valid`, NEW_KEY);
  if (length < MINIMUM_KEY_BYTES) {
    throw invalid(
      "spec.key",
      "the key is too short",
      `It needs at least ${MINIMUM_KEY_BYTES} random bytes. ${NEW_KEY}`,
    );
  }
}

function checkFolder(spec: BackupTargetSpec): void {
  if (!hasPlainParts(spec.url.slice(1))) {
    throw invalid("spec.url", "this is not the plain path of a folder", "Write it like /mnt/backups.");
  }
  const given = CONNECTION.find((name) => spec[name] !== "");
  if (given !== undefined) throw invalid(`spec.${given}`, "a folder has no such setting", "Leave it out.");
}

/** The errors do not repeat addresses, because people write passwords into them. */
function checkBucket(spec: BackupTargetSpec): void {
  const { url, s3Endpoint, accessKeyId, secretAccessKey } = spec;
  const [, bucket, prefix] = S3_URL.exec(url) ?? [];
  if (bucket === undefined || (prefix !== undefined && !hasPlainParts(prefix))) {
    const hint = "Write s3://BUCKET/PREFIX, or the absolute path of a folder on the nodes, such as /mnt/backups.";
    throw invalid("spec.url", "this is neither a bucket nor a folder", hint);
  }
  if (s3Endpoint !== "" && !(/^https?:\/\/[^@?#\s]+$/.test(s3Endpoint) && URL.canParse(s3Endpoint))) {
    const hint = "Write it like https://s3.example.com, without a user or a password.";
    throw invalid("spec.s3Endpoint", "this is not the address of a server", hint);
  }
  // The client would use the path in these cases, and not say so.
  const { hostname = "", protocol = "https:" } = URL.parse(s3Endpoint) ?? {};
  if (
    spec.s3Addressing === "virtual" &&
    (/^[\d.]+$|^\[/.test(hostname) || (protocol === "https:" && bucket.includes(".")))
  ) {
    const hint = "The endpoint must have a name, not an IP address. With HTTPS, the bucket's name must have no dots.";
    throw invalid("spec.s3Addressing", "the bucket cannot be part of the host name", hint);
  }
  if (spec.sseKmsKeyId !== "" && spec.sse !== "aws:kms")
    throw invalid(
      "spec.sseKmsKeyId",
      "only the encryption aws:kms has a KMS key",
      "Add `--sse aws:kms`, or leave out the key.",
    );
  if (accessKeyId === "" || secretAccessKey === "") {
    const hint =
      "Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give --access-key-id and --secret-access-key-file.";
    throw invalid(`spec.${accessKeyId === "" ? "accessKeyId" : "secretAccessKey"}`, "a bucket needs credentials", hint);
  }
}

function hasPlainParts(path: string): boolean {
  return path.split("/").every((part) => !["", ".", ".."].includes(part));
}
