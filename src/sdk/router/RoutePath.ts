/** Parses the path of a route. A parameter always covers whole segments, apart from a fixed extension. PURE. */

export const methods = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"] as const

export interface Parameter {
  readonly name: string
  /** The index of its first segment. */
  readonly at: number
  /** The extension that follows it, as in `:slug.html`. */
  readonly suffix: string
  /** Whether it also covers the remaining segments. */
  readonly isRest: boolean
}

export interface RoutePath {
  /** The path for the router. Paths that match the same requests have the same shape. */
  readonly shape: `/${string}`
  /** The shape without its last parameter, if that one is optional. */
  readonly shorter: `/${string}` | undefined
  readonly parameters: ReadonlyArray<Parameter>
}

const parameter = /^:([A-Za-z_][\w-]*)(?:([?+*])|((?:\.\w+)+))?$/

/** Returns the path, or the reason why it is invalid. */
export const parse = (text: string): RoutePath | string => {
  if (!text.startsWith("/")) return "expected a path that starts with /"
  const segments = text.replace(/\/$/, "").split("/").slice(1)
  const shapes: Array<string> = []
  const parameters: Array<Parameter> = []
  let isOptional = false
  for (const [at, segment] of segments.entries()) {
    const [, name, modifier, suffix = ""] = parameter.exec(segment === "*" ? ":splat*" : segment) ?? []
    if (name === undefined) {
      if (/^\.{0,2}$|^:|[*?#%{}()[\]\\]/.test(segment)) {
        return `"${segment}" is not a valid segment: use plain text, :name, or at the end :name?, :name+, :name* or *`
      }
      shapes.push(segment.replaceAll(":", "::"))
      continue
    }
    if (modifier !== undefined && at < segments.length - 1) return `"${segment}" must be the last segment`
    if (parameters.some((other) => other.name === name)) return `":${name}" appears twice`
    const isRest = modifier === "+" || modifier === "*"
    isOptional = modifier === "?" || modifier === "*"
    shapes.push(isRest ? "*" : `:p${at}${suffix}`)
    parameters.push({ name, at, suffix, isRest })
  }
  const shorter = isOptional ? `/${shapes.slice(0, -1).join("/")}` as const : undefined
  return { shape: `/${shapes.join("/")}`, shorter, parameters }
}

/** Extracts the parameters from a URL path that matches, without decoding them. Empty ones are left out. */
export const capture = ({ parameters }: RoutePath, path: string): Readonly<Record<string, string>> => {
  const segments = path.replace(/\/$/, "").split("/").slice(1)
  const entries = parameters.map(({ at, isRest, name, suffix }) => {
    const value = isRest ? segments.slice(at).join("/") : segments[at] ?? ""
    return [name, value.slice(0, value.length - suffix.length)] as const
  })
  return Object.fromEntries(entries.filter(([, value]) => value !== ""))
}
