/**
 * Decodes protobuf's descriptors when the bundle is built. Generated files contain them as base64, and decode them when
 * they are loaded. For `vm list`, this takes longer than the call. `bench/vm-list.ts` measures the command.
 *
 *   fileDesc("ChNibGl4…", imports)    →    fileDesc({ name: "blixard/v1/vm.proto", messageType: […] }, imports)
 */
import { fromBinary } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import type { Plugin } from "rolldown";

const GENERATED_MODULE = /_pb\.[jt]s$/;
const FILE_DESC_MODULE = /\/@bufbuild\/protobuf\/dist\/esm\/codegenv2\/file\.js$/;
const ENCODED_ARGUMENT = /(?<=\bfileDesc\()"([A-Za-z0-9+/=]*)"/g;
const DECODING = "fromBinary(FileDescriptorProtoSchema, base64Decode(b64))";

export const decodedDescriptors: Plugin = {
  name: "decoded-descriptors",
  transform: {
    filter: { id: [GENERATED_MODULE, FILE_DESC_MODULE] },
    handler: (code, id) => (GENERATED_MODULE.test(id) ? decodeArguments(code) : acceptDecoded(code)),
  },
};

function decodeArguments(code: string): string {
  return code.replaceAll(ENCODED_ARGUMENT, (_argument, base64: string) => toDescriptorCode(base64));
}

/** Packages with other file names still pass base64. */
function acceptDecoded(code: string): string {
  if (!code.includes(DECODING)) throw new Error("protobuf's fileDesc has changed: adapt scripts/decode-descriptors.ts");
  return code.replace(DECODING, `typeof b64 === "string" ? ${DECODING} : b64`);
}

/** Returns a JavaScript expression that creates the same objects as the decoder. */
export function toDescriptorCode(base64: string): string {
  // Messages inherit the defaults of fields that are not set. An own property would count as set.
  const prototypes = new Map<unknown, string>();

  function toCode(value: unknown): string {
    if (typeof value === "bigint") return `${value}n`;
    if (typeof value === "string") return JSON.stringify(value);
    if (typeof value !== "object" || value === null) return String(value);
    if (value instanceof Uint8Array) return `new Uint8Array([${value.join()}])`;
    if (Array.isArray(value)) return `[${value.map(toCode).join()}]`;
    const properties = Object.entries(value).map(([key, each]) => `${key}:${toCode(each)}`);
    const prototype: unknown = Object.getPrototypeOf(value);
    if (prototype === Object.prototype) return `{${properties.join()}}`;
    const name = prototypes.getOrInsert(prototype, `defaults${prototypes.size}`);
    return `{__proto__:${name},${properties.join()}}`;
  }

  const file = toCode(fromBinary(FileDescriptorProtoSchema, Buffer.from(base64, "base64")));
  return `((${[...prototypes.values()].join()}) => (${file}))(${[...prototypes.keys()].map(toCode).join()})`;
}
