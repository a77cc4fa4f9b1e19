/** Finds releases in a `release.json` file on a web server. Archives are not downloaded until they are installed. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as JsonText from "../../../os/text/JsonText.ts"
import * as TextFile from "../../../os/text/TextFile.ts"
import type { List } from "./Candidate.ts"
import * as Http from "./Http.ts"
import type { Network } from "./Network.ts"
import { malformed } from "./Package.ts"
import * as PlainHttp from "./PlainHttp.ts"
import * as ReleaseList from "./ReleaseList.ts"

const maxBytes = 4 * 1024 * 1024

const read = (bytes: Uint8Array, url: string): Result.Result<ReadonlyArray<ReleaseList.Entry>, string> => {
  const text = TextFile.decode(bytes)
  if (text === undefined) return Result.fail("is not a text file: save it as UTF-8")
  const mistake = JsonText.mistake(text)
  return mistake === undefined
    ? ReleaseList.read(JSON.parse(text), url)
    : Result.fail(`is not valid JSON at line ${mistake.line}: ${mistake.cause}`)
}

/** Chooses the URL of an archive. If `release.json` was redirected, a relative URL has two possible bases: the
 * configured URL and the redirect target. The configured URL is tried first, because hosts such as GitHub redirect to
 * signed URLs that are valid for only one file. */
const locate = Effect.fnUntraced(function*(
  { configured, redirected = configured }: { readonly configured: string; readonly redirected: string | undefined },
  network: Network
): Effect.fn.Return<string> {
  const exists = (url: string) =>
    Effect.match(Http.execute({ url, network, method: "HEAD", maxBytes: 0, within: "30 seconds" }), {
      onFailure: () => false,
      onSuccess: ({ status }) => status === 200
    })
  return redirected !== configured && !(yield* exists(configured)) && (yield* exists(redirected))
    ? redirected
    : configured
})

export const make = (url: string, network: Network, isSigned = false): List => {
  const check = (address: string) =>
    isSigned ? Effect.void : PlainHttp.requireSecure(address, "use HTTPS, or sign the releases and pass --release-key")
  const ask = Http.makeCachingClient()
  return Effect.gen(function*() {
    yield* check(url)
    const response = yield* Effect.flatMap(
      ask({ url, network, maxBytes, within: "30 seconds" }),
      (response) =>
        Http.accept(
          response,
          "configure the server to allow anonymous access from this machine, and sign releases to prevent tampering"
        )
    )
    yield* check(response.url)
    const releases = yield* Effect.fromResult(
      Result.mapError(read(response.bytes, url), (why) => malformed(`${Http.redactUrl(url)} ${why}`))
    )
    const moved = response.url === url ? releases : Result.getOrElse(read(response.bytes, response.url), () => releases)
    const offers = releases.map(({ digest, signature, url, version }, index) => ({
      version,
      release: Effect.map(
        locate({ configured: url, redirected: moved[index]?.url }, network),
        (location) => ({ version, digest, location, ...(signature === undefined ? {} : { signature }) })
      )
    }))
    return { offers, problems: [] }
  })
}
