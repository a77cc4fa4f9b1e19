/** `shoal kv pull`: copies a namespace from Cloudflare. Repeating the command continues where it stopped. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import * as Stream from "effect/Stream"
import { Keys } from "../../platform/api/KvDataSchemas.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as CloudflareKv from "../client/CloudflareKv.ts"
import * as KvUpload from "../client/KvUpload.ts"
import * as PlainHttp from "../client/PlainHttp.ts"
import { type CommandError, usage } from "../Failure.ts"
import * as Progress from "../output/Progress.ts"
import * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"
import * as KvData from "./KvData.ts"

interface Flags extends Inspect.Flags, KvUpload.Target {
  readonly id: string
}

/** Enough to reach the rate limit, and it bounds the large values in memory. */
const concurrency = 4
/** Shorter waits are not worth a line. */
const noticeMs = 2000

/** Reads Wrangler's variables. */
const sourceOf = Effect.fnUntraced(function*(id: string) {
  const { env, printError } = yield* Session
  const variable = (name: string): string => env[`CLOUDFLARE_${name}`]?.trim() ?? ""
  const account = variable("ACCOUNT_ID")
  const base = variable("API_BASE_URL").replace(/\/$/, "") || "https://api.cloudflare.com/client/v4"
  if (!/^[\w-]+$/.test(id)) return yield* usage(`expected the namespace's "id" from Wrangler's configuration`)
  if (!/^[\w-]+$/.test(account) || !/^[!-~]+$/.test(variable("API_TOKEN"))) {
    return yield* usage(`set CLOUDFLARE_ACCOUNT_ID, and CLOUDFLARE_API_TOKEN to a token with "Workers KV Storage Read"`)
  }
  if (!/^https?:\/\/[^@]+$/.test(base) || !URL.canParse(base)) {
    return yield* usage("CLOUDFLARE_API_BASE_URL must be an HTTP or HTTPS URL without a password")
  }
  yield* PlainHttp.warn(new URL(base), "Cloudflare's token")

  let quietUntil = 0
  const onWait = Effect.fnUntraced(function*(ms: number, cause: string) {
    const now = yield* Clock.currentTimeMillis
    if (ms < noticeMs || now < quietUntil) return
    quietUntil = now + ms
    yield* printError(`waiting ${Math.round(ms / 1000)} s: ${Table.clean(cause)}\n`)
  })
  const url = `${base}/accounts/${account}/storage/kv/namespaces/${id}`
  return { url, token: Redacted.make(variable("API_TOKEN")), onWait } satisfies CloudflareKv.Source
})

const exists = (server: URL, namespace: string, key: string): Effect.Effect<boolean, CommandError> =>
  KvUpload.retried(
    AdminClient.call(server, "GET /system/kv/keys", {
      query: { namespace, prefix: key, limit: 1 },
      reads: Keys,
      timeout: KvUpload.timeout
    })
  )
    .pipe(Effect.map(({ keys }) => keys[0]?.key === key))

export const pull = Effect.fn("KvPull.pull")(function*(flags: Flags) {
  const { namespace, overwrite } = flags
  const source = yield* sourceOf(flags.id)
  const server = yield* AdminClient.server(flags)
  const counts = KvUpload.noCounts()
  yield* KvUpload.make(server, { namespace, overwrite }, counts).flush

  // Cloudflare's requests are scarce, so none is spent on a key that stays, and each value is written at once.
  const copy = Effect.fnUntraced(function*(key: CloudflareKv.Key) {
    if (!overwrite && (yield* exists(server, namespace, key.key))) return void counts.kept++
    const entry = yield* CloudflareKv.read(source, key)
    if (entry === undefined) return void counts.expired++

    const upload = KvUpload.make(server, { namespace, overwrite }, counts)
    return yield* Effect.andThen(upload.add([entry]), upload.flush)
  })

  const describe = (): string => KvUpload.describe(counts, "--overwrite")
  const copying = CloudflareKv.keys(source).pipe(Stream.mapEffect(copy, { concurrency }), Stream.runDrain)
  yield* Progress.unless(flags.json, () => `copying: ${describe()}`, copying).pipe(KvData.unlessFinished(describe))
  yield* Inspect.report(flags, { namespace, ...counts }, `${namespace}: ${describe()}`)
})
