/** Explains the errors of S3 servers. Their codes are in "Error responses" of Amazon's API reference. Pure. */
import { BlixardError } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";

const REPLACE_CREDENTIALS =
  "Replace them: `blixard backup target update TARGET --access-key-id ID --secret-access-key-file FILE --session-token-file FILE`. " +
  "For a key without a token, give `--reset session-token-file`.";

/** The first pattern that matches the error's code or message applies. */
const HINTS: readonly (readonly [RegExp, string])[] = [
  [/^NoSuchBucket/, "Create the bucket, or correct its name. If it exists, try the other `--s3-addressing`."],
  [/^InvalidToken/, `The session token has expired, or belongs to other credentials. ${REPLACE_CREDENTIALS}`],
  [/^InvalidAccessKeyId/, "Check the access key. A temporary one needs its session token, and may have expired."],
  [/^RequestTimeTooSkewed/, "Correct the clock of the node, or that of the server."],
  [/^NotImplemented/, "If the server has no server-side encryption, use the target without `--sse`."],
  [
    /\bkms[.: ]/i,
    "Check that the KMS key exists and is enabled. The credentials need kms:GenerateDataKey and kms:Decrypt for it.",
  ],
  [
    /virtual.?host|path.?style|^SecondLevelDomain/i,
    "If the server wants the bucket in its host name, give `--s3-addressing virtual`.",
  ],
];
const CHECK_ACCESS =
  "Check the region, the access key, and the endpoint, which must not name the bucket. The key must be allowed to list, get, put and delete objects. " +
  "Some buckets also need `--sse` or `--s3-addressing virtual`.";

/** The status is 0 if the server has not answered. */
export function replyOf(error: unknown): { readonly status: number; readonly code: string } {
  const { $metadata, name = "" } = error as { $metadata?: { httpStatusCode?: number }; name?: string };
  return { status: $metadata?.httpStatusCode ?? 0, code: name };
}

/** Returns the bucket's region if the server has refused a request that was signed for another one. */
export function regionNamedBy(error: unknown): string | undefined {
  const { $response } = error as { $response?: { headers?: Readonly<Record<string, string>> } };
  const region = $response?.headers?.["x-amz-bucket-region"] ?? "";
  return [301, 400].includes(replyOf(error).status) && /^[a-z0-9-]{1,63}$/.test(region) ? region : undefined;
}

/** @param name of the target. @param key of the object that was read */
export function toTargetError(cause: unknown, name: string, key = "an object"): BlixardError {
  if (cause instanceof BlixardError) return cause;
  const { status, code } = replyOf(cause);
  if (code === "InvalidObjectState") {
    const hint =
      "Restore the target's objects with the provider's tools, such as `aws s3api restore-object`, and try again when that is done. " +
      "Exclude the target from the bucket's rules for archiving.";
    return new BlixardError("BACKUP_ARCHIVED", `${name} has moved ${key} to archive storage`, { cause, hint });
  }
  if (/^ExpiredToken|TokenExpired$|^TokenRefreshRequired$/.test(code)) {
    const message = `the temporary credentials for ${name} have expired`;
    return new BlixardError("BACKUP_TARGET_REFUSED", message, { cause, hint: REPLACE_CREDENTIALS });
  }
  if (status === 507 || /Quota|StorageFull|InsufficientStorage/i.test(code)) {
    const hint = "Delete backups that you no longer need, or raise the bucket's quota.";
    return new BlixardError("BACKUP_TARGET_FULL", `there is no space left in ${name}`, { cause, hint });
  }
  const isPassing =
    [408, 409, 429].includes(status) || /^(?:RequestTimeout|BadDigest|IncompleteBody)$|Throttling/.test(code);
  if ((status >= 300 && status < 500 && !isPassing) || status === 501) {
    const hint = HINTS.find(([pattern]) => pattern.test(String(cause)))?.[1] ?? CHECK_ACCESS;
    return new BlixardError("BACKUP_TARGET_REFUSED", `${name} refused a request (${status} ${code})`, { cause, hint });
  }
  if (/CERT|^UNABLE_TO_VERIFY/.test(systemCodeOf(cause) ?? "")) {
    const hint =
      "Check its dates and its names. Add a private authority to those of each node's system, or name it in the node's NODE_EXTRA_CA_CERTS.";
    return new BlixardError("BACKUP_TARGET_REFUSED", `the certificate of ${name} is not trusted`, { cause, hint });
  }
  const hint = "Check that the server runs and has free space, and that the node can reach it.";
  const message = status >= 300 ? `${name} could not serve a request (${status} ${code})` : `cannot reach ${name}`;
  return new BlixardError("BACKUP_TARGET_UNAVAILABLE", message, { cause, hint });
}
