/** Accepts command-line forms that are familiar from other tools. PURE. */

/** Client flags that may precede the command. */
const leadingFlag = /^--(?:json$|(?:server|context|key|key-file)(?:=|$))/

/** Rewrites `help deploy` to `deploy --help`, and `--server URL status` to `status --server URL`. */
export const expand = (args: ReadonlyArray<string>): ReadonlyArray<string> => {
  let start = 0
  for (let flag = args[0] ?? ""; leadingFlag.test(flag); flag = args[start] ?? "") {
    start += flag === "--json" || flag.includes("=") ? 1 : 2
  }
  const rest = args.slice(start)
  if (rest[0] === "help") return [...rest.slice(1), "--help"]
  const firstFlag = rest.findIndex((arg) => arg.startsWith("-"))
  return rest.toSpliced(firstFlag < 0 ? rest.length : firstFlag, 0, ...args.slice(0, start))
}

/** Maps common names from other tools to the Shoal command to suggest. Typo matching would not find these. */
export const synonyms: ReadonlyMap<string, string> = new Map([
  ["list", "functions or members"],
  ["ls", "functions or members"],
  ["nodes", "members"],
  ["delete", "remove"],
  ["rm", "remove"],
  ["new", "init"],
  ["start", "up"]
])
