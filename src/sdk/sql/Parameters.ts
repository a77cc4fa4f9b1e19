/** Binds values to a statement's parameters by position, as D1 does. PURE.
 *
 * `node:sqlite` does not tell how many parameters a statement has. It would bind NULL for each missing value, and it
 * skips the named parameters. */

/** The name of each parameter, in the order of their numbers. One without a name is undefined. */
export type Parameters = ReadonlyArray<string | undefined>

const quoted = /'[^']*'|"[^"]*"|`[^`]*`|\[[^\]]*\]/
const comment = /--[^\n]*|\/\*[^]*?(?:\*\/|$)/
const word = /[\w\u0080-\uffff][\w$\u0080-\uffff]*/
const parameter = /\?(\d*)|([:@$#][\w$\u0080-\uffff]+)/
const token = new RegExp([quoted, comment, word, parameter].map(({ source }) => source).join("|"), "g")

/** Numbers the parameters of a valid statement as SQLite does. */
export const find = (sql: string): Parameters => {
  const names: Array<string | undefined> = []
  if (!/[?:@$#]/.test(sql)) return names

  for (const [, digits, name] of sql.matchAll(token)) {
    if (digits === "" || (name !== undefined && !names.includes(name))) names.push(name)
    while (names.length < Number(digits)) names.push(undefined)
  }
  return names
}

/** Returns the values of the named parameters, and the others. Throws unless each parameter has one value. */
export const bind = <A>(
  names: Parameters,
  values: ReadonlyArray<A>
): { readonly named: Record<string, A> | undefined; readonly others: ReadonlyArray<A> } => {
  if (values.length !== names.length) throw new Error("Wrong number of parameter bindings for SQL query.")
  if (names.every((name) => name === undefined)) return { named: undefined, others: values }

  const named: Record<string, A> = {}
  const others: Array<A> = []
  for (const [at, value] of values.entries()) {
    const name = names[at]
    if (name === undefined) others.push(value)
    else named[name] = value
  }
  return { named, others }
}
