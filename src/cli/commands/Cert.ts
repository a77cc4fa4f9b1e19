/** `shoal cert`: lists, adds, renews and removes certificates. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { createReadStream } from "node:fs"
import * as HttpBody from "../../os/net/HttpBody.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as Pem from "../../os/text/Pem.ts"
import { Added, Host, Listed } from "../../platform/certificates/CertificateSchemas.ts"
import * as HostName from "../../platform/certificates/HostName.ts"
import * as KeyPair from "../../platform/certificates/KeyPair.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as PlainHttp from "../client/PlainHttp.ts"
import { CommandError, usage } from "../Failure.ts"
import * as CertificateReport from "../output/CertificateReport.ts"
import * as Progress from "../output/Progress.ts"
import * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"

const maxFileBytes = 256 * 1024
const timeout = "30 seconds"
const renewTimeout = "2 minutes"

const toRow = (each: Listed): ReadonlyArray<Table.Cell> => [
  each.host,
  CertificateReport.statusCell(each),
  each.source ?? "-",
  each.issuer ?? "-",
  CertificateReport.timeCell(each.expiresAt),
  each.ordering ? "in progress" : CertificateReport.timeCell(each.nextOrderAt)
]

const Listing = Schema.Array(Listed)

export const list = (flags: Inspect.Flags) =>
  Inspect.show(flags, "GET /system/certificates", { reads: Listing }, (all, style) =>
    all.length === 0
      ? "no certificates; start the nodes with --acme-email and add a domain, or run `shoal cert add CERT KEY`"
      : Table.render(["HOST", "STATUS", "SOURCE", "ISSUER", "EXPIRES", "NEXT ORDER"], all.map(toRow), style) +
        CertificateReport.problems(all))

const unusable = (files: string, problem: string): CommandError =>
  new CommandError({ reason: "bad-value", message: `cannot use ${files}: ${problem}` })

const readPem = Effect.fnUntraced(function*(file: string) {
  const chunks = Stream.fromAsyncIterable<Uint8Array, CommandError>(
    createReadStream(file),
    (cause) =>
      unusable(
        file,
        SystemError.codeOf(cause) === "ENOENT" ? "it does not exist" : SystemError.explainFile(cause, file)
      )
  )
  const tooLarge = () => unusable(file, "it is too large to be a certificate or key")
  const bytes = yield* HttpBody.read(chunks, { maxBytes: maxFileBytes, tooLarge })
  return Pem.fromFile(Buffer.from(bytes)) ?? (yield* unusable(
    file,
    /\.(pfx|p12)$/i.test(file)
      ? "convert PKCS #12 files first, with `openssl pkcs12 -noenc -in FILE -out bundle.pem`"
      : "it is not a certificate or private key in PEM or DER format"
  ))
})

export const add = Effect.fn("Cert.add")(function*(flags: Inspect.Flags & { readonly files: ReadonlyArray<string> }) {
  const { printError } = yield* Session
  const server = yield* AdminClient.server(flags)
  const pem = (yield* Effect.forEach(flags.files, readPem)).join("\n")
  const { chain, hasIssuer, key } = yield* Effect.mapError(
    Effect.fromResult(KeyPair.parse({ chain: pem, key: "" }, yield* Clock.currentTimeMillis)),
    (problem) => unusable(flags.files.join(" and "), problem)
  )
  yield* PlainHttp.warn(server, "the private key")
  const added = yield* AdminClient.call(server, "POST /system/certificates", {
    payload: { chain, key },
    reads: Added,
    timeout
  })
  const expiry = CertificateReport.timeCell(added.expiresAt)
  yield* Inspect.report(flags, added, `added a certificate for ${added.hosts.join(", ")}, valid until ${expiry}`)
  if (!hasIssuer) {
    yield* printError(
      "shoal: warning: no intermediate certificate was found, so some clients may reject the site; if your CA provided a chain file, run this command again and include that file\n"
    )
  }
  if (added.pending.length > 0) {
    yield* printError(`shoal: warning: ${added.pending.join(", ")} did not confirm the change; run \`shoal doctor\`\n`)
  }
})

interface HostFlags extends Inspect.Flags {
  readonly host: string
}

const sendHost = Effect.fnUntraced(
  function*(flags: HostFlags, route: "DELETE /system/certificates" | "POST /system/certificates/renew") {
    const server = yield* AdminClient.server(flags)
    const host = yield* Effect.mapError(Effect.fromResult(HostName.parse(flags.host)), usage)
    yield* AdminClient.call(server, route, { payload: { host }, reads: Host, timeout })
    return { server, host }
  }
)

export const remove = Effect.fn("Cert.remove")(function*(flags: HostFlags) {
  const { host } = yield* sendHost(flags, "DELETE /system/certificates")
  yield* Inspect.report(flags, { host }, `removed the certificate for ${host}`)
})

export const renew = Effect.fn("Cert.renew")(function*(flags: HostFlags) {
  const { host, server } = yield* sendHost(flags, "POST /system/certificates/renew")
  const outcome = AdminClient.call(server, "GET /system/certificates", { reads: Listing }).pipe(
    Effect.map((all) => all.find((each) => each.host === host)),
    Effect.repeat({ until: (found) => found?.ordering !== true, schedule: Schedule.spaced("500 millis") }),
    Effect.timeoutOrElse({
      duration: renewTimeout,
      orElse: () =>
        Effect.fail(
          new CommandError({
            message: `the order for ${host} is still in progress`,
            remedy: "It continues in the background; check it with `shoal cert list`."
          })
        )
    })
  )
  const found = yield* Progress.unless(flags.json, () => `ordering a certificate for ${host}`, outcome)
  if (found === undefined || found.error !== null) {
    return yield* new CommandError({ message: `could not renew ${host}: ${found?.error ?? "its domain was removed"}` })
  }
  yield* Inspect.report(flags, found, `renewed ${host}, valid until ${CertificateReport.timeCell(found.expiresAt)}`)
})
