/** Parses a `Procfile`, in which each line has the form `TYPE: COMMAND`. PURE. */

/** Shell commands by process type, such as `web`, `release` or `worker`, in file order. */
export type Procfile = ReadonlyMap<string, string>

export interface Parsed {
  readonly commands: Procfile
  /** The numbers of the lines that are neither blank, a comment nor a command. Heroku ignores such lines too. */
  readonly ignoredLines: ReadonlyArray<number>
}

/** If a type appears twice, the last line wins. */
export const parse = (text: string): Parsed => {
  const commands = new Map<string, string>()
  const ignoredLines: Array<number> = []
  for (const [at, raw] of text.split(/\r\n?|\n/).entries()) {
    const line = raw.trim() // also removes a byte order mark
    if (line === "" || line.startsWith("#")) continue
    const [, type, command] = /^([\w-]+)\s*:\s*(\S.*)$/s.exec(line) ?? []
    if (type === undefined || command === undefined) ignoredLines.push(at + 1)
    else commands.set(type, command)
  }
  return { commands, ignoredLines }
}
