/** Writes results to stdout in the format of `-o`. Messages for humans go to stderr instead. */
import { create, type DescMessage, type JsonValue, type MessageInitShape } from "@bufbuild/protobuf";
import type { CliIo } from "../io.ts";
import { chooseStyle, type Style } from "./style.ts";
import { type Column, renderTable, type TableLayout } from "./table.ts";
import { printable } from "./text.ts";

export const outputFormats = ["table", "json", "yaml"] as const;
export type OutputFormat = (typeof outputFormats)[number];

type Printed<D extends DescMessage> = MessageInitShape<D>;

type Streams = Pick<CliIo, "stdout" | "stderr" | "environment">;

interface List<Row> {
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  /** This sentence is printed in place of a table without rows. */
  readonly whenEmpty: string;
}

export class Printer {
  readonly format: OutputFormat;
  readonly style: Style;
  readonly #io: Streams;

  constructor(format: OutputFormat, io: Streams) {
    this.format = format;
    this.style = chooseStyle(io.stdout, io.environment);
    this.#io = io;
  }

  get layout(): TableLayout {
    return { width: this.#io.stdout.isTerminal ? this.#io.stdout.columns : undefined, style: this.style };
  }

  /** Prints a response as JSON or YAML, or the lines from `forPeople`. */
  async message<D extends DescMessage>(
    schema: D,
    message: Printed<D>,
    forPeople: (layout: TableLayout) => readonly string[],
  ): Promise<void> {
    if (this.format === "table") await this.lines(forPeople(this.layout));
    else await this.json(await toPlainJson(schema, message));
  }

  /** Prints the response to a change. People get the sentences. */
  outcome<D extends DescMessage>(schema: D, message: Printed<D>, ...sentences: string[]): Promise<void> {
    return this.message(schema, message, () => sentences.map(printable));
  }

  /** Prints a response with a list. People get a table. */
  list<D extends DescMessage, Row>(schema: D, message: Printed<D>, list: List<Row>): Promise<void> {
    const { columns, rows, whenEmpty } = list;
    return this.message(schema, message, (layout) =>
      rows.length === 0 ? [whenEmpty] : renderTable(rows, layout, columns),
    );
  }

  /** Notes for people go to stderr in every format. */
  async note(...lines: string[]): Promise<void> {
    for (const line of lines) await this.#io.stderr.write(`${printable(line)}\n`);
  }

  warn(...warnings: string[]): Promise<void> {
    return this.note(...warnings.map((warning) => `warning: ${warning}`));
  }

  /** Prints one message of a stream: JSON on one line, a YAML document, or lines for humans. */
  async streamed<D extends DescMessage>(
    schema: D,
    message: Printed<D>,
    forPeople: () => readonly string[],
  ): Promise<void> {
    if (this.format === "table") await this.lines(forPeople());
    else if (this.format === "json") await this.lines([JSON.stringify(await toPlainJson(schema, message))]);
    else await this.#io.stdout.write(`---\n${await toYaml(await toPlainJson(schema, message))}`);
  }

  async json(value: JsonValue): Promise<void> {
    if (this.format === "yaml") await this.#io.stdout.write(await toYaml(value));
    else await this.lines([JSON.stringify(value, undefined, 2)]);
  }

  async lines(lines: readonly string[]): Promise<void> {
    if (lines.length > 0) await this.#io.stdout.write(`${lines.join("\n")}\n`);
  }
}

export async function toYaml(value: JsonValue): Promise<string> {
  const { stringify } = await import("yaml");
  // Many readers, such as PyYAML and Ansible, follow YAML 1.1: for them, `no` without quotes is false.
  return stringify(value, { compat: "yaml-1.1" });
}

async function toPlainJson<D extends DescMessage>(schema: D, message: Printed<D>): Promise<JsonValue> {
  const { messageToJson } = await import("./message-json.ts");
  return messageToJson(schema, create(schema, message));
}
