/** `shoal login`, `shoal logout` and `shoal context`. None of them prints a token. */
import * as Effect from "effect/Effect"
import { isLoopback } from "../../library/membership/Loopback.ts"
import { Identity } from "../../platform/tokens/TokenSchemas.ts"
import * as TokenText from "../../platform/tokens/TokenText.ts"
import * as Client from "../client/Client.ts"
import * as Connection from "../client/Connection.ts"
import * as Contexts from "../client/Contexts.ts"
import { Credentials } from "../client/Credentials.ts"
import * as PlainHttp from "../client/PlainHttp.ts"
import { CommandError, UsageError } from "../Failure.ts"
import * as SecretInput from "../input/SecretInput.ts"
import * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"
import * as Token from "./Token.ts"

interface Flags {
  readonly json: boolean
}

/** Parses the server address. The scheme defaults to HTTP for loopback addresses and to HTTPS for all others. */
const parseServer = (text: string): Effect.Effect<URL, UsageError> => {
  const url = URL.parse(text.includes("://") ? text : `https://${text}`)
  if (url === null || !/^https?:$/.test(url.protocol)) {
    return Effect.fail(new UsageError({ message: "expected the cluster's URL, such as https://admin.example.com" }))
  }
  return Effect.succeed(!text.includes("://") && isLoopback(url.hostname) ? new URL(`http://${text}`) : url)
}

const readToken = Effect.gen(function*() {
  const token = (yield* Connection.tokenFromEnv((yield* Session).env)) ??
    (yield* SecretInput.read("Access token")).trim()
  return TokenText.isToken(token) ? token : yield* new CommandError({
    reason: "bad-value",
    message: `invalid access token; tokens start with ${TokenText.prefix} and are 49 characters long`
  })
})

const suggestCreating = (error: CommandError | UsageError): CommandError | UsageError =>
  error._tag === "CommandError" && (error.reason === "bad-value" || error.answer?.["reason"] === "forbidden")
    ? new CommandError({
      message: error.message,
      answer: error.answer ?? { reason: error.reason },
      remedy: "Create a token on one of the cluster's machines with `shoal token create NAME --scope admin`."
    })
    : error

export const login = Effect.fn("Login.login")(
  function*(flags: Flags & { readonly url: string; readonly name: string | undefined }) {
    const server = yield* parseServer(flags.url)
    const name = flags.name ?? server.host
    if (name === Contexts.local || !/^[\w[][\w.:[\]-]{0,299}$/.test(name)) {
      return yield* new UsageError({
        message: `--name: expected letters, digits, dots and hyphens; the name "${Contexts.local}" is reserved`
      })
    }
    // Warn before the prompt, while the user can still cancel.
    yield* PlainHttp.warn(server, "your token")
    const token = yield* readToken
    const identity = yield* Token.call(server, "GET /system/identity", { reads: Identity }).pipe(
      Effect.provideService(Credentials, { token, beforeSend: () => Effect.void })
    )
    const others = (yield* Contexts.read).contexts.filter((context) => context.name !== name)
    const file = yield* Contexts.write({ current: name, contexts: [...others, { name, server: server.origin, token }] })
    const holder = identity.token === null ? "" : ` as ${identity.token.name} (${Token.describe(identity.token)})`
    yield* Inspect.report(
      flags,
      { context: name, server: server.origin, file, ...identity },
      `logged in to ${server.origin}${holder}\n` +
        `Switched to context ${name}. Switch back with \`shoal context use ${Contexts.local}\`.`
    )
  },
  Effect.mapError(suggestCreating)
)

export const logout = Effect.fn("Login.logout")(function*(flags: Flags & { readonly name: string | undefined }) {
  const saved = yield* Contexts.read
  const context = yield* Contexts.find(saved, flags.name ?? saved.current)
  if (context === undefined) {
    return yield* new CommandError({
      message: `the context ${Contexts.local} has no saved login`,
      remedy: "`shoal context` lists the saved logins."
    })
  }
  const { name, server } = context
  const current = saved.current === name ? Contexts.local : saved.current
  yield* Contexts.write({ current, contexts: saved.contexts.filter((each) => each !== context) })
  yield* Inspect.report(
    flags,
    { context: name, server, current },
    `logged out of ${server}; the token remains valid until it expires or is revoked`
  )
})

export const list = Effect.fn("Login.list")(function*(flags: Flags) {
  const session = yield* Session
  const saved = yield* Contexts.read
  const selected = session.env["SHOAL_CONTEXT"] || saved.current
  const contexts = [{ name: Contexts.local, server: Client.defaultServer }, ...saved.contexts]
    .map(({ name, server }) => ({ name, server, current: name === selected }))
  const rows = contexts.map(({ current, name, server }) => [name, server, current ? "yes" : "-"])
  yield* Inspect.report(flags, contexts, Table.render(["NAME", "SERVER", "CURRENT"], rows, Inspect.style(session)))
})

export const use = Effect.fn("Login.use")(function*({ name, ...flags }: Flags & { readonly name: string }) {
  const saved = yield* Contexts.read
  const server = (yield* Contexts.find(saved, name))?.server ?? Client.defaultServer
  if (name !== saved.current) yield* Contexts.write({ ...saved, current: name })
  yield* Inspect.report(flags, { context: name, server }, `switched to context ${name} (${server})`)
})
