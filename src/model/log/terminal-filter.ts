/** Prevents a guest's output from controlling the reader's terminal. */

/** Converts bytes to text with only lines, tabs and printable characters. Characters may be split between calls. */
export function createTerminalFilter(): (data: Uint8Array) => string {
  const decoder = new TextDecoder();
  let inSequence = "";
  return (data) => {
    const text = inSequence + decoder.decode(data, { stream: true });
    // An incomplete escape sequence waits for the rest, up to a limit.
    const start = text.lastIndexOf("\u001B");
    const complete =
      start === -1 || text.length - start > MAXIMUM_SEQUENCE_LENGTH || ESCAPE_SEQUENCE_AT_START.test(text.slice(start));
    inSequence = complete ? "" : text.slice(start);
    return withoutControls(complete ? text : text.slice(0, start));
  };
}

/** Tabs, line breaks and carriage returns stay. */
export function withoutControls(text: string): string {
  return text.replaceAll(ESCAPE_SEQUENCE, "").replaceAll(CONTROL, "");
}

const MAXIMUM_SEQUENCE_LENGTH = 256;
// CSI …, OSC … (to BEL or ST), and two-character sequences.
const SEQUENCE = String.raw`\u001B(?:\[[0-?]*[ -/]*[@-~]|\][^\u0007\u001B]*(?:\u0007|\u001B\\)|[ -/]*[0-Z\\^-~])`;
const ESCAPE_SEQUENCE = new RegExp(SEQUENCE, "g");
const ESCAPE_SEQUENCE_AT_START = new RegExp(`^${SEQUENCE}`);
const CONTROL = /[\u0000-\u0008\u000B\u000C\u000E-\u001F\u007F-\u009F\u202A-\u202E\u2066-\u2069]/g;
