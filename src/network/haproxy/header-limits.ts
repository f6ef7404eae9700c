/** How large the headers of a request or an answer may be, in the proxy and in health checks. */

export const MAXIMUM_HEADER_BYTES = 32 * 1024;
export const MAXIMUM_HEADER_LINES = 500;

/** One buffer holds all headers, HAProxy's index of them, and room for those that rules add. */
export const BUFFER_BYTES = MAXIMUM_HEADER_BYTES + 4 * 1024;
const ADDED_LINES = 12;

/** These belong in the section `global`. */
export const HEADER_LIMIT_LINES = [
  `tune.bufsize ${BUFFER_BYTES}`,
  `tune.http.maxhdr ${MAXIMUM_HEADER_LINES + ADDED_LINES}`,
];
