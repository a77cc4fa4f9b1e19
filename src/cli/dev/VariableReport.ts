/** Tells where each of a function's variables came from in `shoal dev`. PURE. */

/** Has no value, so that it can be shown. */
export interface Variable {
  readonly name: string
  /** A file, `the shell` or `its settings`. Null if the variable is not set. */
  readonly source: string | null
}

export interface VariableReport {
  readonly variables: ReadonlyArray<Variable>
  /** The env files that were not used, because they are production's. */
  readonly skipped: ReadonlyArray<string>
}

/** Returns a line for each source. */
export const describe = ({ skipped, variables }: VariableReport): ReadonlyArray<string> =>
  Array.from(Map.groupBy(variables, ({ source }) => source), ([source, group]) => {
    const names = group.map(({ name }) => name).join(", ")
    if (source !== null) return `${names} from ${source}`
    const reason = skipped.length === 0 ? "" : `, because ${skipped.join(" and ")} is production's`
    return `no value for ${names}${reason}; set local values in .env.local`
  })
