export const networkArgument = { description: "Name of the network.", complete: { kind: "network" } } as const;
