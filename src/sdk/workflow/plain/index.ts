/** The `shoal/workflows` entry point: workflows and queues for plain JavaScript. It does not load Effect. */

// Functions

/** The classes and types of workflows and queues. Each is also exported by its own name. */
export * as Workflows from "./Workflows.ts"

export * from "./Workflows.ts"
