/** Builds a Docker create request that clones this node's container with a new image and environment. PURE.
 *
 * Settings inherited from the old image are omitted so that the new image's defaults apply. */
import * as Schema from "effect/Schema"
import * as Arguments from "./Arguments.ts"

const Texts = Schema.optionalKey(Schema.NullOr(Schema.Array(Schema.String)))
const Record = Schema.Record(Schema.String, Schema.Unknown)

const Config = Schema.StructWithRest(
  Schema.Struct({
    Env: Texts,
    Cmd: Texts,
    Labels: Schema.optionalKey(Schema.NullOr(Schema.Record(Schema.String, Schema.String)))
  }),
  [Record]
)

/** The default settings from an image inspect response. */
export const Image = Schema.Struct({ Config: Schema.optionalKey(Schema.NullOr(Config)) })
export type Image = typeof Image.Type

/** A container inspect response. */
export const Container = Schema.Struct({
  Id: Schema.String,
  Name: Schema.String,
  Image: Schema.String,
  Config: Config,
  HostConfig: Record,
  NetworkSettings: Schema.Struct({
    Networks: Schema.optionalKey(Schema.NullOr(Schema.Record(
      Schema.String,
      Schema.Struct({
        Aliases: Texts,
        Links: Texts,
        DriverOpts: Schema.optionalKey(Schema.Unknown),
        GwPriority: Schema.optionalKey(Schema.Unknown)
      })
    )))
  })
})
export type Container = typeof Container.Type

/** Settings that are not copied. They are either specific to one container or its terminal, or computed by `copy`. All
 * other settings are copied, including those that Shoal does not recognize. */
const omitted = new Set([
  "AttachStderr",
  "AttachStdin",
  "AttachStdout",
  "AutoRemove", // Keep the logs of a failed launch.
  "Cmd",
  "ConsoleSize",
  "ContainerIDFile",
  "Hostname",
  "MacAddress",
  "PortBindings",
  "StdinOnce"
])

/** Docker reports these settings as null when they are unset. A zero or an empty list is therefore an explicit value,
 * which must be copied. Podman does not make this distinction. */
const nullable = new Set(["MaskedPaths", "MemorySwappiness", "ReadonlyPaths"])

const isSet = (value: unknown): boolean =>
  value !== undefined && value !== null && value !== 0 && value !== "" && value !== false &&
  !(typeof value === "object" && Object.keys(value).length === 0)

const Ulimits = Schema.Array(Schema.Struct({ Name: Schema.String, Soft: Schema.Finite, Hard: Schema.Finite }))
const isUlimits = Schema.is(Ulimits)

/** Podman reports ulimits as `RLIMIT_NOFILE` but accepts them as `nofile`. */
const ulimits = (given: unknown) =>
  isUlimits(given) && given.length > 0
    ? { Ulimits: given.map((one) => ({ ...one, Name: one.Name.replace(/^RLIMIT_/, "").toLowerCase() })) }
    : {}

const hostConfigOf = (given: Container["HostConfig"]): Container["HostConfig"] => {
  // Podman reports "oci" instead of the runtime's name and stores internal state in annotations, so neither setting can
  // be copied.
  const isPodman = given["Runtime"] === "oci"
  const isCopied = ([name, value]: readonly [string, unknown]) =>
    !omitted.has(name) &&
    (isPodman
      ? isSet(value) && name !== "Runtime" && name !== "Annotations"
      : isSet(value) || nullable.has(name) && value !== null)
  return { ...Object.fromEntries(Object.entries(given).filter(isCopied)), ...ulimits(given["Ulimits"]) }
}

const same = (a: unknown, b: unknown): boolean => JSON.stringify(a) === JSON.stringify(b)

/** Returns the reason a clone cannot run alongside this container, if there is one. */
export const obstacle = ({ HostConfig, Name }: Container): string | undefined => {
  // Podman also lists ports that are exposed but not published.
  const isPublished = Object.values(HostConfig["PortBindings"] ?? {}).some(isSet)
  if (!isPublished && HostConfig["NetworkMode"] !== "host") return undefined
  const containerName = Name.replace(/^\//, "")
  return `the container ${containerName} binds host ports, which its replacement cannot share: put the nodes behind ` +
    "a proxy on the container network, or use --infrastructure in-place"
}

export interface Next {
  readonly image: string
  readonly env: Readonly<Record<string, string>>
  readonly labels: Readonly<Record<string, string>>
}

export const copy = ({ Config: own, HostConfig, Id, NetworkSettings }: Container, before: Image, next: Next) => {
  const defaults: Container["Config"] = before.Config ?? {}
  const given = new Map(
    (own.Env ?? []).filter((one) => !(defaults.Env ?? []).includes(one)).map((one) => {
      const at = one.indexOf("=")
      return [one.slice(0, at), one.slice(at + 1)] as const
    })
  )
  for (const name of ["HOSTNAME", "container"]) given.delete(name) // The engine sets these.
  for (const [name, value] of Object.entries(next.env)) given.set(name, value)
  const changed = Object.fromEntries(
    Object.entries(own).filter(([name, value]) => !omitted.has(name) && isSet(value) && !same(value, defaults[name]))
  )
  const args = Arguments.without(own.Cmd ?? [], new Set(["name", "join", "data-dir"]))
  const labels = Object.entries(own.Labels ?? {}).filter(([name, value]) => defaults.Labels?.[name] !== value)
  const networks = Object.entries(NetworkSettings.Networks ?? {}).map(([name, { Aliases, ...endpoint }]) =>
    [name, { ...endpoint, Aliases: (Aliases ?? []).filter((alias) => !Id.startsWith(alias)) }] as const
  )
  return {
    ...changed,
    Image: next.image,
    Env: [...given].map(([name, value]) => `${name}=${value}`),
    ...(same(own.Cmd, defaults.Cmd) ? {} : { Cmd: args }),
    Labels: { ...Object.fromEntries(labels), ...next.labels },
    HostConfig: hostConfigOf(HostConfig),
    NetworkingConfig: { EndpointsConfig: Object.fromEntries(networks) }
  }
}
