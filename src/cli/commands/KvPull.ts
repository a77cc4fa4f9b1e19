/** `shoal kv pull`: copies a namespace from Cloudflare. Repeating the command continues where it stopped. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Redacted from "effect/Redacted"
import * as Stream from "effect/Stream"
import { pluralize } from "../../os/text/Phrase.ts"
import { Keys, Namespaces } from "../../platform/api/KvDataSchemas.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as CloudflareKv from "../client/CloudflareKv.ts"
import * as CloudflareQuota from "../client/CloudflareQuota.ts"
import * as KvUpload from "../client/KvUpload.ts"
import * as PlainHttp from "../client/PlainHttp.ts"
import * as DeployReport from "../deploy/DeployReport.ts"
import { CommandError, usage } from "../Failure.ts"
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
const noticeMs = 3000
/** Bounds the keys in the JSON error. The warnings name them all. */
const maxListed = 1000
/** Bounds the keys that wait for the final listing. Any more count as failures. */
const maxNotFound = 100_000
/** After this many keys in a row, Cloudflare is evidently down, and further requests would only use up the quota. */
const maxUnavailable = 12

type Miss = Extract<CloudflareKv.Outcome, { readonly cause: string }>

const unreadable = (cause: string): Miss => ({ _tag: "Unreadable", cause })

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
  const quota = CloudflareQuota.make((ms) => onWait(ms, "staying below Cloudflare's rate limit"))
  return { url, quota, token: Redacted.make(variable("API_TOKEN")), onWait } satisfies CloudflareKv.Source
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

/** Returns the number of keys in the target, and warns if its name may be mistyped. */
const inspectTarget = Effect.fnUntraced(
  function*(server: URL, namespace: string) {
    const { namespaces } = yield* AdminClient.call(server, "GET /system/kv/namespaces", { reads: Namespaces })
    const { functions = [], keys = 0 } = namespaces.find(({ name }) => name === namespace) ?? {}
    if (functions.length === 0) {
      yield* DeployReport.warn(
        `no function binds ${namespace} yet. If one should, check the name with \`shoal kv list\``
      )
    }
    return keys
  },
  Effect.catch(({ message }) => Effect.as(DeployReport.warn(`cannot check the namespace's name: ${message}`), 0))
)

const describeEstimate = (keys: number): string => {
  const minutes = CloudflareQuota.estimateMs(keys) / 60_000
  if (minutes === 0) return "the copy fits within Cloudflare's rate limit"
  const time = minutes < 120 ? `${minutes} minutes` : `${(minutes / 60).toFixed(1)} hours`
  return `the copy takes about ${time} at Cloudflare's rate limit`
}

/** Whether the cluster has refused one entry, and may accept the next. */
const isRefusal = ({ answer }: CommandError): boolean => answer?.["reason"] === "bad-request"

/** Returns the cause if the key cannot be copied. Cloudflare's requests are scarce, so none is spent on a key that
 * stays, and each value is written at once. */
const makeCopy = (source: CloudflareKv.Source, server: URL, target: KvUpload.Target, counts: KvUpload.Counts) =>
  Effect.fnUntraced(function*(key: CloudflareKv.Key): Effect.fn.Return<Miss | undefined, CommandError> {
    if (!key.key.isWellFormed()) return unreadable("its name is not valid Unicode")
    if (!target.overwrite && (yield* exists(server, target.namespace, key.key))) return void counts.kept++

    const outcome = yield* CloudflareKv.read(source, key)
    if ("cause" in outcome) return outcome
    if (outcome._tag === "Expired") return void counts.expired++

    const upload = KvUpload.make(server, target, counts)
    yield* upload.add([outcome.entry])
    return yield* Effect.as(upload.flush, undefined)
  }, Effect.catchIf(isRefusal, ({ message }) => Effect.succeed(unreadable(message))))

/** Returns a function that takes each key's result, and fails once Cloudflare has stopped serving values. */
const makeOutageCheck = () => {
  let inRow = 0
  return (miss: Miss | undefined): Effect.Effect<void, CommandError> => {
    inRow = miss?._tag === "Unavailable" ? inRow + 1 : 0
    if (miss === undefined || inRow < maxUnavailable) return Effect.void
    const message = `Cloudflare has failed to send ${inRow} values in a row: ${miss.cause}`
    return Effect.fail(new CommandError({ message, remedy: "Try again later." }))
  }
}

export const pull = Effect.fn("KvPull.pull")(function*(flags: Flags) {
  const { json, namespace, overwrite } = flags
  const source = yield* sourceOf(flags.id)
  const server = yield* AdminClient.server(flags)
  const counts = KvUpload.noCounts()
  yield* KvUpload.make(server, { namespace, overwrite }, counts).flush

  const existing = yield* inspectTarget(server, namespace)
  const total = yield* Progress.unless(json, "counting the keys", Stream.runCount(CloudflareKv.keys(source)))
  const estimate = describeEstimate(overwrite ? total : total - existing)
  yield* (yield* Session).printError(`found ${pluralize(total, "key")}; ${estimate}\n`)

  const copy = makeCopy(source, server, { namespace, overwrite }, counts)
  const failedKeys: Array<string> = []
  let failed = 0
  const fail = Effect.fnUntraced(function*(key: string, cause: string) {
    failed++
    if (failedKeys.length < maxListed) failedKeys.push(key)
    yield* DeployReport.warn(`cannot copy ${Formatter.formatJson(key)}: ${cause}`)
  })

  const notFound = new Map<string, string>()
  const checkOutage = makeOutageCheck()
  const copyOrWarn = Effect.fnUntraced(function*(key: CloudflareKv.Key) {
    const miss = yield* copy(key)
    if (miss?._tag === "NotFound" && notFound.size < maxNotFound) notFound.set(key.key, miss.cause)
    else if (miss !== undefined) yield* fail(key.key, miss.cause)
    yield* checkOutage(miss)
  })
  // A live namespace loses keys during the copy. Those that Cloudflare no longer lists are not failures.
  const settleNotFound = Effect.gen(function*() {
    if (notFound.size === 0) return
    yield* Stream.runForEach(CloudflareKv.keys(source), ({ key }) => {
      const cause = notFound.get(key)
      notFound.delete(key)
      return cause === undefined ? Effect.void : fail(key, cause)
    })
    counts.expired += notFound.size
  })

  const describe = (): string => KvUpload.describe(counts, "--overwrite")
  const copying = CloudflareKv.keys(source).pipe(
    Stream.mapEffect(copyOrWarn, { concurrency }),
    Stream.runDrain,
    Effect.andThen(settleNotFound)
  )
  yield* Progress.unless(json, () => `copying: ${describe()}`, copying).pipe(KvData.unlessFinished(describe))
  if (failed === 0) return yield* Inspect.report(flags, { namespace, ...counts }, `${namespace}: ${describe()}`)

  return yield* new CommandError({
    message: `${namespace}: ${describe()}, but could not copy ${pluralize(failed, "key")}`,
    remedy: "Run the command again to retry them. Read any that remain from a Worker, and store them with " +
      "`shoal kv import`.",
    answer: { namespace, ...counts, failed, failedKeys }
  })
})
