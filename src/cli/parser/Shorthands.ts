/** Accepts command-line forms that are familiar from other tools. PURE. */

/** Client flags that may precede the command. */
const leadingFlag = /^--(?:json$|(?:server|context|key|key-file)(?:=|$))/

/** Nouns that name a command in either number. Verbs are left out: `shoal backups list` must not write a backup. */
const noun = /^(cert|context|domain|function|job|key|log|machine|member|schedule|secret|tag|token|version|volume)s?$/

const resolve = (word: string, commands: ReadonlyArray<string>): string => {
  const singular = noun.exec(word)?.[1]
  if (singular === undefined || commands.includes(word)) return word
  return commands.find((name) => name === singular || name === `${singular}s`) ?? word
}

/** Rewrites `help deploy` to `deploy --help`, `--server URL status` to `status --server URL`, and `secrets` to
 * `secret`. `commands` are the names of the top-level commands. */
export const expand = (args: ReadonlyArray<string>, commands: ReadonlyArray<string>): ReadonlyArray<string> => {
  if (args.length === 1 && args[0] === "version") return ["--version"]
  let start = 0
  for (let flag = args[0] ?? ""; leadingFlag.test(flag); flag = args[start] ?? "") {
    start += flag === "--json" || flag.includes("=") ? 1 : 2
  }
  const commandAt = args[start] === "help" ? 1 : 0
  const rest = args.slice(start).map((arg, i) => i === commandAt ? resolve(arg, commands) : arg)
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
  ["config", "env"],
  ["new", "init"],
  ["release", "upgrade"]
])

/** Maps the flags of foca's example agent to the flag of `shoal agent` to suggest. */
export const agentSynonyms: ReadonlyMap<string, string> = new Map([
  ["--announce", "--join"],
  ["-a", "--join"],
  ["--identity", "--advertise"],
  ["-i", "--advertise"],
  ["--filename", "--members-file"],
  ["-f", "--members-file"]
])
