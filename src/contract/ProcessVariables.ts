/** Identifies environment variables that Node.js or its native libraries read only at process startup. PURE.
 *
 * Instances are threads, so setting these variables per instance would have no effect. Instead, they are set when a
 * process is started, and functions that need the same values share that process. An unusable value causes a warning
 * but never blocks a deploy or a start. */

type Environment = Readonly<Record<string, string>>

const names = new Set(
  `TZ HOME LANG LANGUAGE HOSTALIASES LOCALDOMAIN RES_OPTIONS OPENSSL_CONF OPENSSL_MODULES SSL_CERT_DIR SSL_CERT_FILE
  NODE_DEBUG NODE_DEBUG_NATIVE NODE_EXTRA_CA_CERTS NODE_ICU_DATA NODE_NO_WARNINGS NODE_OPTIONS NODE_PENDING_DEPRECATION
  NODE_USE_ENV_PROXY NODE_USE_SYSTEM_CA`.split(/\s+/)
)
/** Prefixes used by the C library, the dynamic linker and libuv. */
const families = /^(?:LC|LD|DYLD|GLIBC|MALLOC|UV)_/

export const isProcessVariable = (name: string): boolean => names.has(name) || families.test(name)

/** Returns the variables to start a function's process with, in a fixed order, or undefined if there are none. */
export const of = (environment: Environment): Environment | undefined => {
  const entries = Object.keys(environment).filter(isProcessVariable).sort().flatMap((name) => {
    const value = environment[name] ?? ""
    if (name !== "NODE_OPTIONS") return [[name, value]]
    const supported = optionsOf(value).filter((option) => remedyFor(option) === undefined)
    return supported.length === 0 ? [] : [[name, supported.join(" ")]]
  })
  return entries.length === 0 ? undefined : Object.fromEntries(entries)
}

/** Lists the files that the variables refer to. These files must exist on every node. */
export const files = ({ NODE_EXTRA_CA_CERTS, OPENSSL_CONF, SSL_CERT_FILE }: Environment): ReadonlyArray<
  readonly [name: string, path: string]
> =>
  Object.entries({ NODE_EXTRA_CA_CERTS, OPENSSL_CONF, SSL_CERT_FILE }).flatMap(([name, path]) =>
    path === undefined || path === "" ? [] : [[name, path] as const]
  )

/** Unsupported Node.js options, each with a hint for the user. */
const unsupported: ReadonlyArray<readonly [option: RegExp, remedy: string]> = [
  [/^(?:-r|--require|--import|--(?:experimental-)?loader)$/, "import the module in the function's code instead"],
  [/^--max-(?:old|semi|heap)\w*(?:-\w+)*$/, "use --memory to set a function's memory limit"],
  [/^--(?:inspect|debug)\b/, "functions cannot open a debugger port"],
  [/^--(?:experimental-)?permission$/, "functions cannot run under the Node.js permission model"]
]

/** Splits NODE_OPTIONS into options, each with its value. Double quotes protect spaces, as they do in Node. */
const optionsOf = (text: string): ReadonlyArray<string> => {
  const options: Array<string> = []
  for (const word of text.match(/(?:"(?:\\.|[^"\\])*"?|[^\s"])+/g) ?? []) {
    options.push(/^"?-/.test(word) || options.length === 0 ? word : `${options.pop()} ${word}`)
  }
  return options
}

const nameOf = (option: string): string => option.replaceAll("\"", "").replace(/[=\s].*/s, "").replaceAll("_", "-")

const remedyFor = (option: string): string | undefined =>
  unsupported.find(([pattern]) => pattern.test(nameOf(option)))?.[1]

const checkOption = (option: string): string | undefined => {
  const remedy = remedyFor(option)
  return remedy === undefined ? undefined : `${nameOf(option)} in NODE_OPTIONS is ignored; ${remedy}`
}

/** Warns about an invalid time zone, which Node.js would silently treat as UTC. */
const checkZone = (zone: string): string | undefined => {
  // Skip file paths and POSIX rules such as EST5EDT.
  if (!/^[A-Za-z][A-Za-z_]*(?:\/[A-Za-z_+-]+)*$/.test(zone)) return undefined
  try {
    const { timeZone } = new Intl.DateTimeFormat("en", { timeZone: zone }).resolvedOptions()
    const isMisspelled = timeZone !== zone && timeZone.toLowerCase() === zone.toLowerCase()
    return isMisspelled ? `the time zone ${zone} in TZ must be spelled ${timeZone}` : undefined
  } catch {
    return `unknown time zone ${zone} in TZ; use a name such as Europe/Berlin`
  }
}

const checkCertificates = (value: string): string | undefined =>
  value.includes("-----BEGIN")
    ? "NODE_EXTRA_CA_CERTS must be the path to a file on each node, not the certificate itself"
    : undefined

/** Returns a warning for each value that cannot take effect. */
export const warnings = (
  { NODE_EXTRA_CA_CERTS = "", NODE_OPTIONS = "", TZ = "" }: Environment
): ReadonlyArray<string> =>
  [...new Set([checkZone(TZ), ...optionsOf(NODE_OPTIONS).map(checkOption), checkCertificates(NODE_EXTRA_CA_CERTS)])]
    .filter((warning) => warning !== undefined)
