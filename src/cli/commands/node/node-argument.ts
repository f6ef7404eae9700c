export const nodeArgument = { description: "ID of the node.", complete: "node" } as const;
