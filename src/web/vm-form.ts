/**
 * The form to create a VM. Its inputs are the options of `blixard vm create`, and the command's own code reads them. So
 * the form and the command that it shows cannot differ, and a new option needs no change in the pages.
 */
import type { JsonValue } from "@bufbuild/protobuf";

/** This path is below that of calls. It takes `FormValues`, and answers with a `FormReading`. */
export const VM_FORM_PATH = "/vm-form";

/** Texts by the name of their input. A flag is "yes" or empty. */
export type FormValues = Readonly<Record<string, string>>;

export interface FormInput {
  /** The name of its option, in camelCase. */
  readonly name: string;
  readonly title: string;
  readonly description: string;
  readonly placeholder: string;
  /** "lines" takes one value per line, and "document" the content of a file. */
  readonly control: "text" | "lines" | "document" | "flag" | "choice";
  /** All values of a choice, or some of a text. */
  readonly choices: readonly string[];
}

export interface FormReading {
  readonly inputs: readonly FormInput[];
  readonly command: string;
  /** The problems by the name of their input. Those of several inputs together have the name "". */
  readonly problems: Readonly<Record<string, string>>;
  /** A `CreateVmRequest`. Absent if there are problems. */
  readonly request?: JsonValue;
}
