/** `blixard secret create`, `update` and `delete`. None takes a value from the command line. The others follow from the kind. */
import { createReadStream } from "node:fs";
import { resolve } from "node:path";
import { SecretSchema, SecretService } from "#gen/api/blixard/v1/secret_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { nameOf } from "#kinds/kind.ts";
import { describeObject } from "#kinds/object-errors.ts";
import { secretKind, type StoredSecret, usersText, versionOf } from "#kinds/declared/secret/secret.ts";
import {
  bytesOf,
  MAXIMUM_SECRET_BYTES,
  secretPurposes,
  type SecretValue,
  valueOfBytes,
} from "#model/secret/secret-value.ts";
import { anyText, choiceOption, defineCommand, flag, repeated, textOption } from "../command.ts";
import { deletionOptions } from "../confirm.ts";
import type { CliIo } from "../io.ts";
import { changeOptions } from "../node-options.ts";
import { usageError } from "../usage-error.ts";
import { labelOption } from "../values.ts";
import { nameArgument, report } from "./object-commands.ts";

const SOURCES =
  "The value comes from standard input, from a file, or from the cluster, because other users of a machine can read command lines. A terminal asks for one line, and does not show it. If standard input has only one line of text, its line break and byte order mark are removed.";

const VALUE_HINT = "Give the value on standard input, or use --from-file FILE or --generate.";

const valueOptions = {
  fromFile: textOption("FILE", "Take the value from this file, byte for byte. `-` is standard input.", {
    complete: "file",
  }),
  generate: flag("Let the cluster choose 40 random letters and digits. Only VMs will know them."),
};

export const secretCreate = defineCommand({
  summary: "Creates a secret.",
  description: `${SOURCES} No command shows the value again.`,
  arguments: { name: { description: "Name: 1 to 63 lower-case letters, digits and '-'." } },
  secretHint: VALUE_HINT,
  options: {
    ...valueOptions,
    purpose: choiceOption(secretPurposes, "The only place that may get the value (default: vms).", {
      placeholder: "PURPOSE",
    }),
    label: labelOption("Label to add."),
    ...changeOptions,
  },
  examples: {
    "Type or paste the value": "blixard secret create api-token",
    "Make a password that only VMs know": "blixard secret create db-password --generate",
    "Store the key of a certificate": "blixard secret create shop-key --from-file key.pem --purpose tls-key",
  },
  async run(context, { name }, options) {
    const { purpose = "", label: labels, operationId = "" } = options;
    const spec = { ...(await readValue(context.io, options)), purpose };
    const secret = await context.node.client(SecretService).createSecret({ name, labels, spec, operationId });
    await report(context, secretKind, secret as StoredSecret, "is created");
    await context.printer.warn(...invisibleParts(spec, purpose || "vms"));
  },
});

export const secretUpdate = defineCommand({
  summary: "Gives a secret a new value, or changes its labels.",
  description: `${SOURCES} The same value again changes nothing. With options for labels, standard input is read only with \`--from-file -\`.`,
  arguments: { name: nameArgument(secretKind) },
  secretHint: VALUE_HINT,
  options: {
    ...valueOptions,
    label: labelOption("Label to add or replace."),
    removeLabel: repeated("KEY", "Label to remove.", anyText),
    ...changeOptions,
  },
  examples: { "Take the new value from a file": "blixard secret update api-token --from-file token.txt" },
  async run(context, { name }, options) {
    const { label: labels, removeLabel: removedLabels, operationId = "" } = options;
    const changesLabels = Object.keys(labels).length + removedLabels.length > 0;
    const keepsValue = changesLabels && options.fromFile === undefined && !options.generate;
    const spec = keepsValue ? {} : await readValue(context.io, options);
    const request = { name, labels, removedLabels, spec, operationId };
    const secret = (await context.node.client(SecretService).updateSecret(request)) as StoredSecret;
    await report(context, secretKind, secret, `has version ${versionOf(secret)}`);
    await context.printer.warn(...invisibleParts(spec, secret.spec.purpose));
    const users = usersText(secret);
    if (keepsValue || users === "" || secret.spec.purpose !== "vms") return;
    await context.printer.note(
      `It is used by ${users}.`,
      "A group releases a new value by itself. A job gets it at its next run, and a single VM when you restart it.",
    );
  },
});

export const secretDelete = defineCommand({
  summary: "Deletes a secret that nothing uses.",
  description:
    "Its value stays in the trash for a day, and for as long as disks in the trash or a detached volume may need it. Its name is free at once.",
  arguments: { name: nameArgument(secretKind) },
  options: { purge: deletionOptions.purge, ...changeOptions },
  examples: { "Delete a secret": "blixard secret delete db-password" },
  async run({ node, printer }, { name }, { purge, operationId = "" }) {
    const secret = (await node.client(SecretService).deleteSecret({ name, operationId })) as StoredSecret;
    const deleted = `${describeObject(nameOf(secretKind, secret))} is deleted`;
    if (!purge)
      return printer.outcome(
        SecretSchema,
        secret,
        `${deleted}. To undo this within a day: blixard trash restore ${secret.metadata.name}`,
      );
    const request = { item: secret.metadata.id, operationId: operationId && `${operationId}-purge` };
    await node
      .client(TrashService)
      .purgeFromTrash(request)
      .catch((error: unknown) => {
        // A secret that has lost its value does not go to the trash.
        if (toBlixardError(error).code !== "OBJECT_NOT_FOUND") throw error;
      });
    return printer.outcome(SecretSchema, secret, deleted);
  },
});

async function readValue(io: CliIo, { fromFile, generate }: { fromFile: string | undefined; generate: boolean }) {
  if (generate && fromFile !== undefined) usageError("--generate and --from-file exclude each other");
  if (generate) return { generate };
  const bytes = fromFile === undefined ? await readLine(io) : await readExactly(io, fromFile);
  if (bytes.length === 0) usageError("the value is empty", VALUE_HINT);
  return valueOfBytes(bytes);
}

/** Nobody can look at the value later, so this is the only chance to notice them. */
function invisibleParts(
  { value = "", valueBase64 = "" }: Partial<SecretValue & { generate: boolean }>,
  purpose: string,
): readonly string[] {
  if (purpose !== "vms") return [];
  const bytes = Buffer.from(bytesOf({ value, valueBase64 }));
  const text = bytes.toString();
  const remedy = "If VMs should not get that, update the secret from standard input, without --from-file.";
  if (/^(?:fffe..00|feff00)/.test(bytes.toString("hex", 0, 4)))
    return ["The value looks like text in UTF-16, which few programs read. Save it as UTF-8, and update the secret."];
  if (text.startsWith("\uFEFF"))
    return ["The value begins with a byte order mark, which VMs get too. Save it without one, and update the secret."];
  return /^[^\p{Cc}\uFFFD]+(?:\r?\n)+$/u.test(text)
    ? [`The value is one line with a line break at its end. ${remedy}`]
    : [];
}

/** Stops as soon as the value is too large, so that an endless input ends with an error. */
async function readExactly({ stdin, workingDirectory }: CliIo, path: string): Promise<Buffer> {
  let content = Buffer.alloc(0);
  try {
    const chunks: AsyncIterable<Uint8Array> =
      path === "-" ? stdin.read() : createReadStream(resolve(workingDirectory, path));
    for await (const chunk of chunks) {
      content = Buffer.concat([content, chunk]);
      if (content.length > MAXIMUM_SECRET_BYTES + Buffer.byteLength("\uFEFF\r\n")) break;
    }
  } catch (cause) {
    const hint = "Check its path and its permissions.";
    throw new BlixardError("FILE_UNUSABLE", `--from-file: ${path} cannot be read`, { cause, hint });
  }
  return content;
}

async function readLine(io: CliIo): Promise<Buffer> {
  if (io.stdin.isTerminal) return Buffer.from(await askUnseen(io));
  const content = await readExactly(io, "-");
  const line = /^\uFEFF?([^\p{Cc}\uFFFD]*)(?:\r?\n)?$/u.exec(content.toString())?.[1];
  return line === undefined ? content : Buffer.from(line);
}

const CONTROL_C = "\x03";
const CONTROL_U = "\x15";
const BACKSPACES = "\b\x7f";
const LINE_ENDS = "\r\n\x04";

async function askUnseen({ stdin, stderr }: CliIo): Promise<string> {
  using _raw = stdin.rawMode();
  await stderr.write("Value (not shown): ");
  const decoder = new TextDecoder();
  const typed: string[] = [];
  for await (const chunk of stdin.read()) {
    let hasEnded = false;
    for (const key of decoder.decode(chunk, { stream: true })) {
      if (key === CONTROL_C) throw new BlixardError("CANCELLED", "no value was given");
      if (LINE_ENDS.includes(key)) hasEnded = true;
      else if (hasEnded) usageError("the value has several lines", "Give it with --from-file FILE.");
      else if (BACKSPACES.includes(key)) typed.pop();
      else if (key === CONTROL_U) typed.length = 0;
      else typed.push(key);
    }
    if (hasEnded || typed.length > MAXIMUM_SECRET_BYTES) break;
  }
  await stderr.write("\r\n");
  return typed.join("");
}
