// Enlarges the heap snapshot to about 1.4 MiB, as Zod and Lodash together do.
const ballast = Array.from({ length: 8400 }, (_, number) => ({ number, name: `entry ${number}` }));
Object.assign(globalThis, { ballast });

export {};
