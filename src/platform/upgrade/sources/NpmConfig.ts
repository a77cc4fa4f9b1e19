/** Parses registry URLs and credentials from npm's configuration. PURE. */
import * as Base64 from "effect/encoding/Base64"
import * as Ini from "effect/encoding/Ini"
import * as Result from "effect/Result"

export type Environment = Readonly<Record<string, string | undefined>>

export type Config = Readonly<Record<string, string>>

/** Expands `${NAME}` from the environment. Unset variables are left unchanged. */
const expand = (text: string, environment: Environment): string =>
  text.replace(
    /(?<!\\)\$\{([^${}?]+)(\?)?\}/g,
    (whole, name: string, optional: string | undefined) => environment[name] ?? (optional === undefined ? whole : "")
  )

/** Merges .npmrc files, with earlier files taking precedence. `npm_config_*` variables override all files. */
export const read = (files: ReadonlyArray<string>, environment: Environment): Config => {
  const config: Record<string, string> = Object.create(null)
  for (const file of files.toReversed()) {
    for (const [name, value] of Object.entries(Ini.parse(file))) {
      if (typeof value === "string") config[expand(name, environment)] = expand(value, environment)
      else if (Array.isArray(value) && (name === "ca" || name === "noproxy")) config[name] = value.join("\n")
    }
  }
  for (const [name, value] of Object.entries(environment)) {
    const setting = /^npm_config_(.+)$/i.exec(name)?.[1]
    if (setting !== undefined && value !== undefined && value !== "") {
      config[
        setting.startsWith("//") || setting.startsWith("@")
          ? setting
          : setting.toLowerCase().replace(/(?!^)_/g, "-")
      ] = value
    }
  }
  return config
}

/** Returns a package's registry URL with a trailing slash, or undefined if none is configured. */
export const registryOf = (config: Config, name: string): string | undefined => {
  const scope = name.startsWith("@") ? name.split("/", 1)[0] ?? "" : ""
  const registry = (scope === "" ? undefined : config[`${scope}:registry`]) ?? config["registry"]
  return registry === undefined || registry.endsWith("/") ? registry : `${registry}/`
}

const basic = (user: string, password: string): string => `Basic ${Base64.encode(`${user}:${password}`)}`

/** Returns the `Authorization` header for a URL, using the credentials with the longest matching path. */
export const authorizationOf = (config: Config, url: string): string | undefined => {
  const parsed = URL.parse(url)
  if (parsed === null) return undefined
  const parts = parsed.pathname.split("/")
  for (let length = parts.length; length > 0; length--) {
    const path = parts.slice(0, length).join("/")
    for (const place of new Set([`//${parsed.host}${path}/`, `//${parsed.host}${path}`])) {
      const of = (name: string) => config[`${place}:${name}`]
      const token = of("_authToken")
      const both = of("_auth")
      const user = of("username")
      const password = of("_password")
      if (token !== undefined) return `Bearer ${token}`
      if (both !== undefined) return `Basic ${both}`
      const plain = password === undefined ? undefined : Result.getOrUndefined(Base64.decodeString(password))
      if (user !== undefined && plain !== undefined) return basic(user, plain)
    }
  }
  return undefined
}

/** Returns a configured registry with the same origin as `url`. If several match, prefers the registry for the
 * package `name`. */
export const registryAt = (config: Config, url: string, name = ""): string | undefined => {
  const origin = URL.parse(url)?.origin
  const scopes = Object.keys(config).flatMap((key) => /^(@.+):registry$/.exec(key)?.[1] ?? [])
  return [name, "", ...scopes].map((one) => registryOf(config, one))
    .find((registry) => origin !== undefined && URL.parse(registry ?? "")?.origin === origin)
}

const unescape = (text: string): string => Result.getOrElse(Result.try(() => decodeURIComponent(text)), () => text)

/** Returns the `Authorization` header for a registry. Uses the credentials in npm's configuration, falling back to
 * the user name and password in the registry's URL. */
export const loginOf = (config: Config, registry: string): string | undefined => {
  const { password = "", username = "" } = URL.parse(registry) ?? {}
  return authorizationOf(config, registry) ??
    (username === "" && password === "" ? undefined : basic(unescape(username), unescape(password)))
}

/** Removes the user and password from a URL, so that it can be stored and shown. */
export const withoutLogin = (url: string): string => url.replace(/^(https?:\/\/)[^/?#]*@/i, "$1")
