/** Rewrites the `shoal up` arguments for a replacement node. PURE. */

/** Boolean flags. All other flags take a value, either after `=` or as the next argument. */
const toggles = new Set(["json", "die-with-parent"])

/** Removes the named flags and their values. */
export const without = (args: ReadonlyArray<string>, names: ReadonlySet<string>): ReadonlyArray<string> => {
  const kept: Array<string> = []
  for (let at = 0; at < args.length; at++) {
    const argument = args[at] ?? ""
    const [name = "", value] = argument.startsWith("--") ? argument.slice(2).split("=", 2) : []
    const length = name === "" || value !== undefined || toggles.has(name) ? 1 : 2
    if (!names.has(name)) kept.push(...args.slice(at, at + length))
    at += length - 1
  }
  return kept
}

/** Sets the flags in `settings`, replacing any existing values. */
export const replace = (
  args: ReadonlyArray<string>,
  settings: Readonly<Record<string, string>>
): ReadonlyArray<string> => [
  ...without(args, new Set(Object.keys(settings))),
  ...Object.entries(settings).map(([name, value]) => `--${name}=${value}`)
]
