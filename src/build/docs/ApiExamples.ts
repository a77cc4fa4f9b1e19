/** Turns the `@example` of a doc comment into a complete module, by adding the imports that it needs. */

/** Maps each name that an example may use to the module that exports it. */
export type Imports = ReadonlyMap<string, string>

const fromEffect: Readonly<Record<string, ReadonlyArray<string>>> = {
  "@effect/platform-node": ["NodeRuntime"],
  effect: ["Context", "Effect", "Layer", "Option", "Schema", "Stream"],
  "effect/persistence": ["RateLimiter"],
  "effect/rpc": ["Rpc", "RpcGroup"],
  "effect/testing": ["TestClock"]
}

const effectImports: Imports = new Map(
  Object.entries(fromEffect).flatMap(([source, names]) => names.map((name) => [name, source] as const))
)

export const complete = (example: string, own: Imports): string => {
  const used = new Set(example.match(/(?<![\w.])[A-Z]\w*(?=\.)/g))
  const bySource = Map.groupBy([...effectImports, ...own].filter(([name]) => used.has(name)), ([, source]) => source)
  const lines = Array.from(
    bySource,
    ([source, found]) => `import { ${found.map(([name]) => name).sort().join(", ")} } from "${source}"`
  )
  return `${lines.join("\n")}\n\n${example}`
}
