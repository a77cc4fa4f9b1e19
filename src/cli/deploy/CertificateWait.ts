/** Waits for the first certificate of a new domain, so that the HTTPS URL that a deploy prints works. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import { Listed } from "../../platform/certificates/CertificateSchemas.ts"
import * as AdminClient from "../client/AdminClient.ts"
import { pick } from "../client/Responses.ts"
import * as Progress from "../output/Progress.ts"
import * as DeployReport from "./DeployReport.ts"

const Certificates = Schema.Array(pick(Listed, "host", "expiresAt", "status", "error"))

/** Warns about each URL that still has no certificate after 20 seconds, or whose order failed. */
export const forUrls = Effect.fnUntraced(function*(server: URL, urls: ReadonlyArray<string>) {
  const hosts = urls.flatMap((url) => /^https:\/\/([^:/]+)/.exec(url)?.[1] ?? [])
  if (hosts.length === 0) return
  const missing = AdminClient.call(server, "GET /system/certificates", { reads: Certificates }).pipe(
    Effect.map((all) => all.filter(({ expiresAt, host }) => expiresAt === null && hosts.includes(host))),
    Effect.repeat({
      while: (all) => all.some(({ status }) => status === "pending"),
      schedule: Schedule.passthrough(Schedule.upTo(Schedule.spaced("500 millis"), { duration: "20 seconds" }))
    })
  )
  // The deploy has already succeeded, so a failed check is only a warning.
  const found = yield* Effect.result(Progress.during("waiting for the certificate", missing))
  if (found._tag === "Failure") {
    return yield* DeployReport.warn(`could not check the certificate of ${hosts.join(", ")}: ${found.failure.message}`)
  }
  for (const { error, host } of found.success) {
    const cause = error === null ? "" : ` (${error})`
    yield* DeployReport.warn(
      `${host} has no certificate yet${cause}. Check its DNS records, and see \`shoal cert list\``
    )
  }
})
