/** `shoal key`: generates and rotates cluster keys. Only `generate` prints a key; the other subcommands print
 * fingerprints.
 *
 * A rotation has three steps: `install` the new key, `use` it, and `remove` the old key. Without --force, the node
 * rejects any step that would partition the cluster. If a step fails on some members, the error lists them, and the
 * step is safe to repeat. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { writeFile } from "node:fs/promises"
import * as ClusterKey from "../../library/membership/ClusterKey.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as AdminRequest from "../../platform/api/AdminRequest.ts"
import * as Schemas from "../../platform/api/Schemas.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as Client from "../client/Client.ts"
import { Credentials, findLocalToken } from "../client/Credentials.ts"
import * as KeyToken from "../client/KeyToken.ts"
import { pick } from "../client/Responses.ts"
import { CommandError, UsageError } from "../Failure.ts"
import * as KeyOption from "../input/KeyOption.ts"
import * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"

interface Flags extends KeyOption.Flags {
  readonly server: string | undefined
  readonly json: boolean
}

const keyBytes = { "128": 16, "192": 24, "256": 32 } as const

export const generate = Effect.fn("Key.generate")(function*(flags: {
  readonly bits: string | undefined
  readonly out: string | undefined
}) {
  const session = yield* Session
  const { bits = "256", out } = flags
  if (bits !== "128" && bits !== "192" && bits !== "256") {
    return yield* new UsageError({ message: `--bits: "${bits}" is not one of 128, 192, 256` })
  }
  const text = `${yield* KeyToken.generate(keyBytes[bits])}\n`
  if (out === undefined) return yield* session.print(text)
  yield* Effect.tryPromise({
    try: () => writeFile(out, text, { mode: 0o600, flag: "wx" }),
    catch: (cause) =>
      new CommandError({
        message: SystemError.codeOf(cause) === "EEXIST"
          ? `${out} already exists; choose another file name`
          : `cannot write ${out}: ${SystemError.explainFile(cause, out)}`
      })
  })
  yield* session.print(`wrote a ${bits}-bit key to ${out}, readable only by you\n`)
})

/** Prints an admin token. This is the token that the user supplied, or a token derived from the user's cluster key. If
 * the user supplied neither, the command contacts the node at `--server` and prints that node's local token. */
export const token = Effect.fn("Key.token")(function*(flags: Flags) {
  const server = yield* AdminClient.server(flags)
  const token = (yield* Credentials)?.token ?? (yield* findLocalToken((request) => Client.send(server, request)))
  if (token === undefined) {
    return yield* new CommandError({
      message: `no key was given, and no readable token file was found for the node at ${server.origin}`,
      remedy: "Pass the cluster key with --key-file FILE or SHOAL_KEY, " +
        "or run this command on the node's machine, as root or as the user that runs the node."
    })
  }
  yield* Inspect.report(flags, { token }, token)
})

const Keyrings = Schema.Array(pick(Schemas.NodeKeys, "node", "keys", "problem"))
const Outcomes = Schema.Array(pick(Schemas.Outcome, "node", "problem", "warnings"))

export const list = Effect.fn("Key.list")(function*(flags: Flags) {
  const session = yield* Session
  const server = yield* AdminClient.server(flags)
  const { json, read } = yield* AdminClient.send(server, "GET /system/keys", {})
  if (flags.json) return yield* Inspect.printJson(json)
  const keyrings = yield* read(Keyrings)
  const reachable = keyrings.filter(({ problem }) => problem === null)
  const ids = [...new Set(reachable.flatMap(({ keys }) => keys.map(({ id }) => id)))].sort()
  const rows = ids.map((id) => {
    const found = reachable.flatMap(({ keys }) => keys.filter((key) => key.id === id))
    const used = found.filter(({ primary }) => primary).length
    return [
      id,
      String(found[0]?.bits ?? ""),
      `${found.length} of ${reachable.length}`,
      `${used} of ${reachable.length}`
    ]
  })
  yield* session.print(`${Table.render(["KEY", "BITS", "INSTALLED", "USED BY"], rows, Inspect.style(session))}\n`)
  for (const { node, problem } of keyrings) {
    if (problem !== null) yield* session.printError(`shoal: ${Table.clean(`${node}: ${problem}`)}\n`)
  }
})

/** Applies one rotation step to all members and reports the result. */
const step = Effect.fn("Key.step")(function*(
  flags: Flags,
  request: AdminRequest.AdminRequest<"POST /system/keys" | "POST /system/keys/use" | "DELETE /system/keys">,
  done: string
) {
  const session = yield* Session
  const server = yield* AdminClient.server(flags)
  const { json, read } = yield* AdminClient.parse(server, request, yield* Client.call(server, request))
  const outcomes = yield* read(Outcomes)
  const failed = outcomes.filter(({ problem }) => problem !== null)
  const count = `${outcomes.length - failed.length} of ${outcomes.length} members`
  yield* Inspect.report(flags, json, `${done} on ${count}`)
  for (const warning of outcomes.flatMap(({ warnings = [] }) => warnings)) {
    yield* session.printError(`shoal: warning: ${Table.clean(warning)}\n`)
  }
  if (failed.length === 0) return
  const names = failed.map(({ node, problem }) => `${node} (${problem ?? ""})`).join(", ")
  return yield* new CommandError({
    message: Table.clean(`the key change failed on ${names}`),
    remedy: "Run the command again to retry the change on those members."
  })
})

export const install = Effect.fn("Key.install")(function*(
  flags: Flags & { readonly newKey: string | undefined; readonly from: string | undefined }
) {
  const { printError, env } = yield* Session
  if ((flags.newKey === undefined) === (flags.from === undefined)) {
    return yield* new UsageError({ message: "pass the new key either as an argument or in a file with --from FILE" })
  }
  const text = flags.newKey ?? (yield* KeyOption.readText(flags.from ?? "", "--from"))
  const secret = ClusterKey.parse(text)
  if (Result.isFailure(secret)) return yield* new UsageError({ message: secret.failure })
  const doubt = ClusterKey.checkEncoding(secret.success)
  if (doubt !== undefined) yield* printError(`shoal: warning: ${doubt}\n`)
  const payload = yield* KeyToken.installBody(secret.success, flags, env)
  const id = yield* KeyToken.fingerprint(secret.success)
  yield* step(flags, AdminRequest.make("POST /system/keys", { payload }), `installed ${id}`)
})

interface StepFlags extends Flags {
  readonly id: string
  readonly force: boolean
}

export const use = ({ id, force, ...flags }: StepFlags) =>
  step(flags, AdminRequest.make("POST /system/keys/use", { payload: { id, force } }), `${id} is now the primary key`)

export const remove = ({ id, force, ...flags }: StepFlags) =>
  step(flags, AdminRequest.make("DELETE /system/keys", { payload: { id, force } }), `removed ${id}`)
