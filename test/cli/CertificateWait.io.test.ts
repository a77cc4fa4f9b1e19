import * as Effect from "effect/Effect"
import { expect, it } from "vitest"
import * as CertificateWait from "../../src/cli/deploy/CertificateWait.ts"
import { Session } from "../../src/cli/Session.ts"
import { type Answer, answering } from "./fixtures/Answering.ts"
import * as Sessions from "./fixtures/Sessions.ts"

let answers: Array<Answer> = []
const node = answering(() => answers.shift() ?? { status: 500, body: {} })

const listed = (status: string, more = {}): Answer => ({
  body: [{ host: "shop.test", status, expiresAt: null, error: null, ...more }]
})

const warnings = async (...given: Array<Answer>): Promise<string> => {
  answers = given
  const { printed, session } = Sessions.make()
  const wait = CertificateWait.forUrls(new URL(node.url), ["https://shop.test/"])
  await Effect.runPromise(Effect.provideService(wait, Session, session))
  expect(answers).toEqual([])
  return printed.stderr
}

it("waits for a pending certificate", async () => {
  const issued = listed("valid", { expiresAt: "2030-01-01T00:00:00.000Z" })
  expect(await warnings(listed("pending"), issued)).not.toContain("warning")
})

it("warns with the CA's error if the order failed", async () => {
  expect(await warnings(listed("failed", { error: "no A record" }))).toContain(
    "warning: shop.test has no certificate yet (no A record)"
  )
})

it("warns if it cannot list certificates", async () => {
  const body = { component: "admin", reason: "forbidden", callId: "", retryable: false, message: "limited to shop" }
  expect(await warnings({ status: 403, body })).toMatch(
    /warning: could not check the certificate of shop\.test: .*limited to shop/
  )
})
