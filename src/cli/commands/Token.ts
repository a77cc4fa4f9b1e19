/** `shoal token create`, `shoal token list` and `shoal token revoke`. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { hash } from "node:crypto"
import * as Secrets from "../../functions/options/Secrets.ts"
import * as Grant from "../../functions/protocol/Grant.ts"
import * as DurationText from "../../os/DurationText.ts"
import { Created, Listed, maxLifetimeDays, Revoked } from "../../tokens/TokenSchemas.ts"
import * as TokenText from "../../tokens/TokenText.ts"
import * as Client from "../Client.ts"
import { UsageError } from "../Failure.ts"
import * as Report from "../Report.ts"
import { Session } from "../Session.ts"
import * as Table from "../Table.ts"
import * as Inspect from "./Inspect.ts"
import * as Versions from "./Versions.ts"

interface Flags extends Inspect.Flags {
  readonly name: string
}

interface CreateFlags extends Flags, Record<Grant.Resource, ReadonlyArray<string>> {
  readonly scope: string | undefined
  readonly expires: string | undefined
}

const path = "/system/tokens"
const resources = ["functions", "secrets", "domains"] as const

export const send = <A, I>(server: URL, request: Client.Request, schema: Schema.Codec<A, I>) =>
  Client.json(server, request, "30 seconds").pipe(
    Effect.mapError(Versions.explainOldNode),
    Effect.flatMap((response) => Inspect.decode(schema, response, request.path))
  )

const describeLimits = (grant: Grant.Grant): string =>
  resources.flatMap((resource) => {
    const names = grant[resource]
    return names === undefined ? [] : [names.length === 0 ? `no ${resource}` : `${resource} ${names.join(", ")}`]
  }).join("; ")

export const describe = (grant: Grant.Grant): string =>
  [
    `${grant.scope} scope`,
    describeLimits(grant),
    grant.expiresAt === undefined ? "never expires" : `expires ${Report.time(grant.expiresAt)}`
  ].filter((part) => part !== "").join("; ")

const parseLifetime = (text: string): Effect.Effect<number | undefined, UsageError> => {
  if (text === "never") return Effect.undefined
  const lifetime = Option.filter(DurationText.parse(text), (duration) => Duration.toDays(duration) <= maxLifetimeDays)
  return Option.isSome(lifetime) ? Effect.succeed(Duration.toMillis(lifetime.value)) : Effect.fail(
    new UsageError({
      message: `--expires: expected a duration of up to ${maxLifetimeDays}d, such as 12h or 30d, or "never"`
    })
  )
}

const findProblem = ({ name, scope = "deploy", ...limits }: CreateFlags): string | undefined => {
  if (!TokenText.isName(name)) return `token names must be ${TokenText.nameRule}`
  if (!Schema.is(Listed.fields.scope)(scope)) return `--scope: expected one of ${Grant.scopes.join(", ")}`
  if (scope !== "deploy" && resources.some((resource) => limits[resource].length > 0)) {
    return "--function, --secret and --domain only apply to the deploy scope"
  }
  return limits.secrets.every(Secrets.isName) ? undefined : `--secret: secret names must be ${Secrets.nameRule}`
}

const warnPending = Effect.fnUntraced(function*(pending: ReadonlyArray<string>, consequence: string) {
  if (pending.length === 0) return
  yield* (yield* Session).printError(
    `shoal: warning: ${pending.join(", ")} did not confirm the change and ${consequence}; run \`shoal doctor\`\n`
  )
})

/** Prints only the token to stdout, so that it can be piped into a CI system's secret store. */
export const create = Effect.fn("Token.create")(function*(flags: CreateFlags) {
  const { env, print, printError } = yield* Session
  const problem = findProblem(flags)
  if (problem !== undefined) return yield* new UsageError({ message: problem })
  yield* Effect.forEach(flags.functions, Versions.pathOf, { discard: true })
  const body = Formatter.formatJson({
    name: flags.name,
    scope: flags.scope ?? "deploy",
    expiresInMs: yield* parseLifetime(flags.expires ?? "90d"),
    ...Object.fromEntries(resources.flatMap((key) => flags[key].length === 0 ? [] : [[key, flags[key]]]))
  })
  const server = yield* Client.serverUrl(flags.server, env)
  const created = yield* send(server, { method: "POST", path, contentType: "application/json", body }, Created)
  yield* print(`${flags.json ? Formatter.formatJson(created, { space: 2 }) : created.token}\n`)
  if (!flags.json) {
    yield* printError(
      `created the token ${created.name} (${describe(created)})\n` +
        "It will not be shown again. Use it with `shoal login URL`, or set SHOAL_TOKEN in CI.\n"
    )
  }
  yield* warnPending(created.pending, "may not accept the token yet")
})

const toRow = (token: Listed): ReadonlyArray<Table.Cell> => [
  token.name,
  token.id,
  token.scope,
  { text: token.status, color: token.status === "active" ? "green" : "dim" },
  token.expiresAt === undefined ? "never" : Report.time(token.expiresAt),
  describeLimits(token) || "-"
]

export const list = (flags: Inspect.Flags) =>
  Inspect.makeCommand(path, Schema.Array(Listed), (tokens, style) =>
    tokens.length === 0
      ? "no tokens; create one with `shoal token create NAME`"
      : Table.render(["NAME", "ID", "SCOPE", "STATUS", "EXPIRES", "LIMITED TO"], tokens.map(toRow), style))(flags)

/** Revokes a token by name, ID or value. Accepting the value lets a user revoke a leaked token without knowing its
 * name. The value is hashed locally to get the ID, and is never sent. */
export const revoke = Effect.fn("Token.revoke")(function*({ name, ...flags }: Flags) {
  const { env, print } = yield* Session
  const target = TokenText.isToken(name) ? TokenText.idOf(hash("sha256", name)) : name
  if (!TokenText.isName(target)) {
    return yield* new UsageError({ message: "expected a token's name or ID; `shoal token list` shows both" })
  }
  const server = yield* Client.serverUrl(flags.server, env)
  const result = yield* send(server, { method: "DELETE", path: `${path}/${target}` }, Revoked)
  const summary = `revoked ${result.revoked.map((token) => `${token.name} (${token.id})`).join(", ")}`
  yield* print(`${flags.json ? Formatter.formatJson(result, { space: 2 }) : summary}\n`)
  yield* warnPending(result.pending, "may still accept the token")
})
