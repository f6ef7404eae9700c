/** Finds spans by their attributes. No index has those, so a search looks at the bytes of each block first. Pure. */
import type { SpanAttributeValue } from "#model/telemetry/recorded-span.ts";
import { ANY_ATTRIBUTE, type TraceQuery } from "#model/telemetry/trace-search.ts";
import { ownerAttributes, vmAttributes } from "#model/telemetry/vm-attributes.ts";
import { fieldOf } from "#telemetry/guest/group/served-request.ts";
import { decodeValue } from "#telemetry/guest/read-spans.ts";
import type { StoredSpan } from "./entry.ts";
import { readerAt, spanFields } from "./span-facts.ts";

export interface SpanFilter {
  /** A block whose spans lack one of these texts has no such span. */
  readonly needles: readonly string[];
  matches(span: StoredSpan): boolean;
}

/** Numbers, truth values and lists are not stored as their text. */
const MAY_BE_NO_TEXT = /^(?:-?[\d.]+(?:e[+-]?\d+)?|true|false|\[.*\])$/s;
const KEY_VALUE = { key: 1, value: 2 } as const;

export function createSpanFilter(attributes: TraceQuery["attributes"]): SpanFilter | undefined {
  const wanted = Object.entries(attributes);
  if (wanted.length === 0) return undefined;
  // The attributes that name a span's VM are stored with its origin, partly under other names.
  const ownNeedles = wanted.filter(([key]) => !key.startsWith("blixard."));
  const needles = ownNeedles.flatMap(([key, value]) =>
    key !== ANY_ATTRIBUTE && MAY_BE_NO_TEXT.test(value) ? [key] : [key, value],
  );
  return {
    needles,
    matches({ bytes, origin: { vm } }) {
      if (!needles.every((needle) => bytes.includes(needle))) return false;
      const stamped = vm === undefined ? {} : { ...vmAttributes(vm), ...ownerAttributes(vm.owner) };
      const own = [...Object.entries(stamped), ...attributesOf(bytes)];
      return wanted.every(([key, value]) =>
        own.some(([name, given]) =>
          key === ANY_ATTRIBUTE ? String(given).includes(value) : name === key && String(given) === value,
        ),
      );
    },
  };
}

function* attributesOf(span: Buffer): Generator<readonly [key: string, value: SpanAttributeValue]> {
  for (const attribute = readerAt(span).message(); attribute.find(spanFields.attributes);) {
    const value = fieldOf(attribute, KEY_VALUE.value)?.value();
    yield [fieldOf(attribute, KEY_VALUE.key)?.text() ?? "", decodeValue(value)];
  }
}
