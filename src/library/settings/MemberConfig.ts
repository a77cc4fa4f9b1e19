/** Resolves the settings of a library member. A node applies the same checks and defaults to these settings. PURE. */
import * as Result from "effect/Result"
import type * as Handler from "../hooks/Handler.ts"
import type { Endpoint } from "./Endpoint.ts"
import * as MemberSettings from "./MemberSettings.ts"
import { type logLevels, rows } from "./MemberTable.ts"
import * as SettingReader from "./SettingReader.ts"

export type LogLevel = typeof logLevels[number]

/** Maps log levels to Effect's names. */
export const severities = {
  trace: "Trace",
  debug: "Debug",
  info: "Info",
  warn: "Warn",
  error: "Error",
  none: "None"
} as const satisfies Record<LogLevel, string>

export interface Input extends SettingReader.Input<keyof typeof rows> {
  readonly hostname: string
  readonly version: string
}

type Fields = SettingReader.Fields<typeof rows>

export interface MemberConfig extends Fields {
  readonly name: string
  readonly release: string
  readonly handlers?: Handler.Settings
  /** The address in SHOAL_RPC, or why this member cannot use it. */
  readonly rpc: Result.Result<Endpoint | undefined, string>
}

const { nonEmptyTexts, read, readFields, sourceOf } = SettingReader.make(rows)

export const resolve = (input: Input): Result.Result<MemberConfig, string> =>
  Result.gen(function*() {
    const fields = yield* readFields(input)
    yield* checkAdvertise(input, fields)
    return {
      ...fields,
      name: fields.name ?? (yield* defaultName(input, fields.bind)),
      release: fields.release ?? input.version,
      rpc: readRpc(input, fields),
      ...yield* readHandlers(input)
    }
  })

const isWildcard = (host: string): boolean => host === "0.0.0.0" || /^[0:]+$/.test(host)

/** Reads only the variable. A configuration file may be shared with a node, whose port the member must not take. */
const readRpc = (input: Input, { advertise, bind }: Fields): MemberConfig["rpc"] => {
  const text = input.env["SHOAL_RPC"]?.trim() ?? ""
  if (text === "") return Result.succeed(undefined)

  const { host: advertised } = advertise ?? bind
  const anyHost = advertised.includes(":") ? ["::"] : ["::", "0.0.0.0"]
  return Result.filterOrFail(
    MemberSettings.listener(text, { ...input, from: "SHOAL_RPC" }),
    ({ host }) => [advertised, bind.host, ...anyHost].includes(host),
    ({ host }) => `peers call this member at ${advertised}, not at ${host}; use the host of SHOAL_BIND`
  )
}

/** Rejects a wildcard address, which can be bound but not advertised. */
export const checkAdvertise = (input: Input, { advertise, bind }: Fields): Result.Result<void, string> => {
  const { host } = advertise ?? bind
  if (!isWildcard(host)) return Result.void
  const example = `such as eth0:${bind.port || 7946} or 10.0.0.0/8:${bind.port || 7946}`
  return Result.fail(
    advertise === undefined
      ? `--advertise: specify the address that other members use to reach this machine, ${example}`
      : `${sourceOf(input, "advertise")}: other members cannot reach ${host}; use a specific address, ${example}`
  )
}

export const defaultName = (input: Input, bind: Endpoint): Result.Result<string, string> => {
  if (bind.port === 0) {
    return Result.fail("--name: required when the gossip port is 0, because the default name includes the port")
  }
  const host = input.hostname.replace(/[^A-Za-z0-9._-]/g, "-").replace(/^[^A-Za-z0-9]+/, "").slice(0, 57)
  return Result.succeed(`${host === "" ? "node" : host}-${bind.port}`)
}

const maxHandlers = 32

export const readHandlers = (input: Input): Result.Result<{ handlers?: Handler.Settings }, string> =>
  Result.gen(function*() {
    const limitMs = yield* read(input, "handlerTimeout")
    const onCount = nonEmptyTexts(input, "on").length
    if (onCount + nonEmptyTexts(input, "eventHandler").length > maxHandlers) {
      const from = sourceOf(input, onCount > maxHandlers ? "on" : "eventHandler")
      return yield* Result.fail(`${from}: at most ${maxHandlers} event handlers are allowed`)
    }
    const handlers = [...(yield* read(input, "on")) ?? [], ...(yield* read(input, "eventHandler")) ?? []]
    return handlers.length === 0 ? {} : { handlers: { handlers, limitMs } }
  })
