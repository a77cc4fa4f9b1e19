import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import type { Releases } from "../../../src/platform/config/NodeConfig.ts"
import * as NodeSettings from "../../../src/platform/config/NodeSettings.ts"

type Given = NodeSettings.Flags

const publicKey = "MCowBQYDK2VwAyEAKloYNyveWrR4PDSI1TxKsRrKtzFJcrG+Spf5CY86GMM="
const privateKey = "MC4CAQAwBQYDK2VwBCIEIOvAQk+Tbu2BttAGSuuEEtcHJXDf2scTUQK5o64iTXst"
const pem = (name: string, text: string) => `-----BEGIN ${name} KEY-----\n${text}\r\n-----END ${name} KEY-----\n`
const files: Readonly<Record<string, string>> = {
  "release.pub": pem("PUBLIC", publicKey),
  "release.key": pem("PRIVATE", privateKey),
  "notes.txt": "nothing"
}

const resolve = (given: Given): Result.Result<Releases | undefined, string> =>
  Result.map(
    NodeSettings.resolve({
      flags: given,
      env: {},
      textOf: (path) => files[path],
      hostname: "box",
      home: "/",
      version: "1"
    }),
    ({ releases }) => releases
  )

const accepted = (given: Given): Releases | undefined =>
  Result.getOrThrowWith(resolve({ releases: "npm:shoal", ...given }), (why) => new Error(why))

describe("UpgradeSettings", () => {
  it("needs only a source", () => {
    assert.deepStrictEqual(resolve({}), Result.succeed(undefined))
    assert.deepStrictEqual(resolve({ releases: "none", releaseCalls: "9" }), Result.succeed(undefined))
    assert.deepStrictEqual(accepted({}), {
      source: "npm:shoal",
      policy: { upTo: "minor", prerelease: false, announce: false },
      plan: { shares: [1000], holdMs: 60_000, calls: 100, byHand: false, deadlineMs: 3_600_000 }
    })
  })

  it("accepts every kind of source", () => {
    const sources = [
      "./releases",
      "/srv/shoal-1.2.3.tgz",
      "C:\\releases",
      "http://127.0.0.1:8000/release.json",
      "https://example.org/shoal/release.json",
      "npm:@tools/shoal",
      "oci://ghcr.io/tools/shoal",
      "oci://[::1]:5000/shoal"
    ]
    for (const source of sources) assert.strictEqual(accepted({ releases: source })?.source, source)
  })

  it("reads a public key as text and from its file", () => {
    for (const releaseKey of [publicKey, pem("PUBLIC", publicKey), "release.pub"]) {
      assert.strictEqual(accepted({ releaseKey })?.key, publicKey)
    }
  })

  it("extends the default deadline to fit long canary steps", () => {
    const plan = accepted({ releaseShares: "1%, 10% 50%,100%", releaseHold: "1h" })?.plan
    assert.deepStrictEqual(plan?.shares, [100, 1000, 5000])
    assert.strictEqual(plan?.deadlineMs, 6 * 3_600_000)
  })

  const refused: ReadonlyArray<readonly [Given, RegExp]> = [
    [{ releases: "" }, /^--releases: specify a directory/],
    [{ releases: "ftp://example.org/a" }, /^--releases: .* unsupported scheme "ftp"; use a directory, http/],
    [{ releases: "http://" }, /^--releases: "http:\/\/" is not a URL/],
    [
      { releases: "https://ada:secret@example.org/r.json" },
      /^--releases: remove the user name and password from the URL/
    ],
    [{ releases: "npm:shoal@1.2.3" }, /^--releases: "npm:shoal@1.2.3" is not npm:NAME/],
    [{ releases: "oci://ghcr.io/tools/shoal:1.2" }, /^--releases: .* must be oci:\/\/HOST\/REPOSITORY without a tag/],
    [{ releasePolicy: "major" }, /^--release-policy: "major" is not one of patch, minor, any, announce, prerelease/],
    [{ releasePolicy: "patch, any" }, /^--release-policy: choose one of patch and any/],
    [{ releaseKey: "missing.pub" }, /^--release-key: expected a public key or the path of a readable key file/],
    [{ releaseKey: "notes.txt" }, /^--release-key: expected an Ed25519 public key/],
    [{ releaseShares: "50%,10%" }, /^--release-shares: the percentages in "50%,10%" must be in increasing order/],
    [{ releaseShares: "100%" }, /^--release-shares: expected 1 to 20 steps below 100%/],
    [{ releaseHold: "soon" }, /^--release-hold: "soon" must be a duration/],
    [{ releaseCalls: "-1" }, /^--release-calls: "-1" is not a non-negative integer/],
    [{ releaseDeadline: "40s" }, /^--release-deadline: the deadline must exceed the total hold time \(--release-hold/],
    [{ infrastructure: "podman" }, /^--infrastructure: "podman" is not one of processes, .*command:COMMAND/],
    [{ infrastructure: "command:" }, /^--infrastructure: /]
  ]
  for (const [given, why] of refused) {
    it(`rejects ${JSON.stringify(given)} and names the setting`, () => {
      const resolved = resolve({ releases: "npm:shoal", ...given })
      assert.match(Result.isFailure(resolved) ? resolved.failure : "accepted", why)
    })
  }

  it("rejects a private key without echoing it", () => {
    for (const releaseKey of [privateKey, pem("PRIVATE", privateKey), "release.key"]) {
      const resolved = resolve({ releases: "npm:shoal", releaseKey })
      const why = Result.isFailure(resolved) ? resolved.failure : "accepted"
      assert.match(why, /^--release-key: this is the private key, which should stay on the signing machine/)
      assert.notInclude(why, privateKey.slice(10, 30))
    }
  })

  it("requires a source if any other upgrade setting is given", () => {
    const resolved = resolve({ releasePolicy: "any" })
    assert.deepStrictEqual(
      resolved,
      Result.fail("--release-policy: this setting requires a release source, such as --releases npm:@your-scope/shoal")
    )
  })
})
