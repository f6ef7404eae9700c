/**
 * Compose gives a scalar without quotes a type, and prints it again where it needs a text. So a variable that is
 * written as `1.10` has the value `1.1`, and `0755` has 493. A program gets the same value here. Pure.
 */
import type { Scalar } from "yaml";
import type { YamlValue } from "#config/yaml-documents.ts";

const INTEGER = /^([-+]?)(0x[\da-f]+|0o[0-7]+|0b[01]+|0[0-7]*|[1-9]\d*)$/i;
const DECIMAL = /^[-+]?(?:\.\d+|\d+(?:\.\d*)?)(?:e[-+]?\d+)?$/i;
const TIME = /^(\d{4}-\d\d-\d\d)(?:T(\d\d:\d\d:\d\d)Z| (\d\d:\d\d:\d\d))?$/;
const LARGEST_INTEGER = 2n ** 64n - 1n;
/** Outside of these powers of ten, a number with a fraction is printed with an exponent. */
const PLAIN_EXPONENTS = { first: -4, last: 5 };

export function readScalar({ source = "", type, tag, value }: Scalar): YamlValue {
  const text = (given: string): YamlValue => ({ kind: "string", value: given });
  if (type !== "PLAIN" || tag === "tag:yaml.org,2002:str") return text(typeof value === "string" ? value : source);
  if (/^(?:~|null|Null|NULL)?$/.test(source)) return { kind: "null" };
  if (/^(?:true|True|TRUE|false|False|FALSE)$/.test(source)) return text(source.toLowerCase());
  if (!/^[-+.\d]/.test(source)) return text(source);
  const [, day, time, timeAfterSpace = "00:00:00"] = TIME.exec(source) ?? [];
  if (day !== undefined && !Number.isNaN(Date.parse(day))) return text(`${day} ${time ?? timeAfterSpace} +0000 UTC`);
  const digits = source.replaceAll("_", "");
  const [, sign, amount] = INTEGER.exec(digits) ?? [];
  const whole = amount === undefined ? undefined : BigInt(amount.replace(/^0(?=\d)/, "0o"));
  if (whole !== undefined && whole <= LARGEST_INTEGER) {
    const signed = sign === "-" ? -whole : whole;
    return Number.isSafeInteger(Number(signed)) ? { kind: "integer", value: Number(signed) } : text(String(signed));
  }
  return text(DECIMAL.test(digits) && Number.isFinite(Number(digits)) ? formatDecimal(Number(digits)) : source);
}

function formatDecimal(value: number): string {
  const scientific = value.toExponential();
  const exponent = Number(scientific.split("e")[1]);
  const isPlain = exponent >= PLAIN_EXPONENTS.first && exponent <= PLAIN_EXPONENTS.last;
  return isPlain ? String(value) : scientific.replace(/e([-+])(\d)$/, "e$10$2");
}
