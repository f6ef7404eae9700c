/**
 * A line of `get`, and of the same object's page. One without a value is left out, and one without a title continues
 * the one before. With a path, the name at the start of the value is a link in the console.
 */
export type Property = readonly [title: string, value: string, path?: string | undefined];
