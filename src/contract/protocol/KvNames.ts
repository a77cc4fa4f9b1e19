/** Names key-value bindings, their namespaces, and the variables that lead an instance to them. PURE. */

/** Maps each binding to the name of a shared namespace, to `true` for a private one, or to `./NAME` for the private one
 * of the function's binding NAME. A SQL database is a namespace whose own name starts with `sql.`. */
export type Bindings = Readonly<Record<string, string | true>>

export interface Version {
  readonly name: string
  readonly options?: { readonly kv?: Bindings; readonly transactions?: boolean } | undefined
}

export const hasTransactions = ({ options }: Version): boolean => options?.transactions !== false

export const urlVariable = "SHOAL_KV_URL"
export const tokenVariable = "SHOAL_KV_TOKEN"
/** The path of `KvClientMain`. */
export const clientVariable = "SHOAL_KV_CLIENT"
/** Lists the bindings, separated by commas. */
export const bindingsVariable = "SHOAL_KV_BINDINGS"

/** Lists their namespaces, in the same order. */
export const namespacesVariable = "SHOAL_KV_NAMESPACES"

/** Returns the namespace of one of an instance's bindings. A node on 0.11.0 does not name it. */
export const findNamespace = (env: Readonly<Record<string, string | undefined>>, binding: string): string | undefined =>
  env[namespacesVariable]?.split(",")[env[bindingsVariable]?.split(",").indexOf(binding) ?? -1]

/** Returns the variables that describe an instance's bindings. */
export const toVariables = (namespaces: ReadonlyMap<string, string>): Readonly<Record<string, string>> => ({
  [bindingsVariable]: [...namespaces.keys()].join(),
  [namespacesVariable]: [...namespaces.values()].join()
})

/** Adds `env` to the context of a handler that has no such argument, but only if the function has bindings. */
export const withEnv = (context: object, env: object): object =>
  bindingsVariable in env ? Object.assign(context, { env }) : context

export const sharedRule = "up to 63 letters, digits, hyphens and underscores, starting with a letter or a digit"

/** A shared name has no slash, so it can never name a private namespace. */
export const isShared = (name: string): boolean => /^[A-Za-z0-9][\w-]{0,62}$/.test(name)

export const isNamespace = (name: string): boolean =>
  isShared(name) || /^[a-z0-9][a-z0-9-]{0,62}\/[A-Za-z_]\w{0,99}$/.test(name)

const databasePrefix = "sql."

/** Whether a namespace holds a SQL database: `sql.NAME` if it is shared, and otherwise `FUNCTION/sql.BINDING`. It also
 * recognizes a binding's `./sql.BINDING`. */
export const isDatabase = (name: string | true): boolean =>
  name !== true && /^(?:sql\.[A-Za-z0-9][\w-]{0,62}|(?:[a-z0-9][a-z0-9-]{0,62}|\.)\/sql\.[A-Za-z_]\w{0,99})$/.test(name)

/** Converts the value of a binding under `"sql"` to its stored form. */
export const toDatabase = (to: string | true, binding: string): string => {
  if (to === true) return `./${databasePrefix}${binding}`
  const at = to.indexOf("/") + 1
  return to.slice(0, at) + databasePrefix + to.slice(at)
}

export const fromDatabase = (name: string): string => name.replace(/^([^/]+\/)?sql\./, "$1")

/** Whether a name is that of a namespace or a database. */
export const isStore = (name: string): boolean => isNamespace(name) || (isDatabase(name) && !isFormer(name))

/** Whether a binding names the private namespace of another. It is relative, so it never reaches another function's. */
export const isFormer = (to: string | true): boolean => to !== true && /^\.\/(?:sql\.)?[A-Za-z_]\w{0,99}$/.test(to)

/** Returns the value that binds a function to one of its private namespaces. */
export const toFormer = (namespace: string): string => `.${namespace.slice(namespace.indexOf("/"))}`

export const isPrivate = (to: string | true): boolean => to === true || isFormer(to)

/** Followed by a function's name, this is the namespace of its plain workflows. Any function that binds it may send their
 * events. */
export const workflowPrefix = "workflows-"

/** Whether a namespace is one of a function's private ones, or that of its workflows. */
export const belongsTo = (namespace: string, name: string): boolean =>
  namespace.startsWith(`${name}/`) || namespace === workflowPrefix + name

const namespaceOf = (name: string, binding: string, to: string | true): string => {
  if (to === true) return `${name}/${binding}`
  return isFormer(to) ? name + to.slice(1) : to
}

/** Returns the namespace of each binding. A private one is named `FUNCTION/BINDING`. */
export const byBinding = ({ name, options }: Version): ReadonlyMap<string, string> =>
  new Map(Object.entries(options?.kv ?? {}).map(([binding, to]) => [binding, namespaceOf(name, binding, to)]))

/** Lists the bindings that are SQL databases, with their namespaces. */
export const databasesOf = (version: Version): ReadonlyArray<readonly [binding: string, namespace: string]> =>
  [...byBinding(version)].filter(([, namespace]) => isDatabase(namespace))

export const namespacesOf = (version: Version): ReadonlyArray<string> => [...byBinding(version).values()]
