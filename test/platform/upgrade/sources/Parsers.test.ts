/** Fuzzes the release source parsers. Each must return either a valid result or an error. */
import { assert, describe, it } from "@effect/vitest"
import * as Option from "effect/Option"
import type * as Result from "effect/Result"
import * as NpmConfig from "../../../../src/platform/upgrade/sources/NpmConfig.ts"
import * as NpmPackage from "../../../../src/platform/upgrade/sources/NpmPackage.ts"
import * as OciSource from "../../../../src/platform/upgrade/sources/OciSource.ts"
import * as Policy from "../../../../src/platform/upgrade/sources/Policy.ts"
import * as RegistryHeaders from "../../../../src/platform/upgrade/sources/RegistryHeaders.ts"
import * as ReleaseList from "../../../../src/platform/upgrade/sources/ReleaseList.ts"
import * as Signature from "../../../../src/platform/upgrade/sources/Signature.ts"
import { fuzz } from "../../../simulation/fuzz/Fuzz.ts"

const jsonOf = (text: string): unknown => {
  try {
    return JSON.parse(text)
  } catch {
    return text
  }
}

const outcomeOf = (result: Result.Result<unknown, string>): string => result._tag === "Success" ? "taken" : "refused"

const utf8 = new TextEncoder()

const sha256 = "0123456789abcdef".repeat(4)
const list = "http://127.0.0.1/a/release.json"
const entry = { version: "v1.2.0", url: "new.tgz", sha256, signature: "c2ln" }
const dist = { tarball: "http://127.0.0.1/a.tgz", integrity: "sha1-AAAA sha512-BBBB?x sha256-CCCC" }

const parsers: Readonly<Record<string, readonly [corpus: ReadonlyArray<unknown>, take: (text: string) => string]>> = {
  "a list of releases": [
    [{ releases: [entry, { ...entry, version: "2.0.0-rc.1" }] }, { releases: [{ version: "1.0.0", url: "", sha256 }] }],
    (text) => {
      const read = ReleaseList.read(jsonOf(text), list)
      if (read._tag === "Success") {
        for (const { digest, url, version } of read.success) {
          assert.match(digest, /^sha256:[0-9a-f]{64}$/)
          assert.match(url, /^(?:https?|oci):/)
          assert.deepStrictEqual(Policy.textOf(version), Option.some(version))
        }
      }
      return outcomeOf(read)
    }
  ],
  "a package of an npm registry": [
    [{ versions: { "1.0.0": { dist }, "1.1.0": { dist, deprecated: "old" }, next: { dist } } }],
    (text) => {
      const read = NpmPackage.read(jsonOf(text))
      if (read._tag === "Success") {
        for (const { integrity, version } of read.success) {
          assert.isTrue(Option.isSome(Policy.versionOf(version)))
          NpmPackage.hashOf(integrity)
        }
      }
      return outcomeOf(read)
    }
  ],
  "npm's configuration": [
    [
      "registry=http://127.0.0.1/npm\n//127.0.0.1/npm/:_authToken=${TOKEN}\n@me:registry=http://127.0.0.1/me/",
      "//127.0.0.1/:username=me\n//127.0.0.1/:_password=c2VjcmV0\nregistry[]=a\n[part]\na.b=c",
      "//127.0.0.1/:_auth=bWU6c2VjcmV0\n__proto__=1\n[__proto__]\nregistry=x"
    ],
    (text) => {
      const config = NpmConfig.read([text, text], { TOKEN: "t" })
      const registry = NpmConfig.registryOf(config, "@me/shoal")
      assert.isTrue(registry === undefined || registry.endsWith("/"))
      assert.isUndefined(NpmConfig.authorizationOf(config, "http://127.0.0.2/npm/shoal"))
      assert.strictEqual(Reflect.get({}, "registry"), undefined)
      return NpmConfig.authorizationOf(config, "http://127.0.0.1/npm/shoal") === undefined ? "refused" : "taken"
    }
  ],
  "what a registry asks for": [
    [
      "Bearer realm=\"https://127.0.0.1/t\",service=\"a \\\"b\\\"\",scope=\"repository:a:pull,push\"",
      "Basic realm=x, Bearer"
    ],
    (text) => RegistryHeaders.parseChallenge(text) === undefined ? "refused" : "taken"
  ],
  "the next page": [
    ["</v2/a/tags/list?n=2&last=b>; rel=\"next\"", "<a>; rel=prev, <b>; title=\"x\"; rel=\"last next\""],
    (text) => {
      const next = RegistryHeaders.nextPage(text, "http://127.0.0.1/v2/")
      if (next !== undefined) assert.isNotNull(URL.parse(next))
      return next === undefined ? "refused" : "taken"
    }
  ],
  "the name of a repository": [
    [`oci://127.0.0.1:5000/team/shoal@sha256:${sha256}`, "oci://registry.example/shoal"],
    (text) => {
      const place = OciSource.parse(text)
      if (place !== undefined) assert.notMatch(place.host, /[/@]/)
      return place === undefined ? "refused" : "taken"
    }
  ],
  "a public key": [
    [
      "MCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=",
      "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=\n-----END PUBLIC KEY-----\n"
    ],
    (text) => {
      const key = Signature.keyOf(text)
      if (key === undefined) return "refused"
      const release = { version: "1.0.0", digest: `sha256:${sha256}`, location: "", signature: text.slice(0, 88) }
      assert.strictEqual(Signature.check(release, key)._tag, "Failure")
      return "taken"
    }
  ]
}

describe("release sources", () => {
  for (const [name, [corpus, take]] of Object.entries(parsers)) {
    it(`safely parse thousands of mutations of ${name}`, () => {
      const texts = corpus.map((one) => utf8.encode(typeof one === "string" ? one : JSON.stringify(one)))
      const target = {
        name,
        make: () => ({ corpus: texts, take: (bytes: Uint8Array) => take(Buffer.from(bytes).toString()) })
      }
      const { failure, outcomes } = fuzz(target, { count: 10_000, seed: 24 })
      assert.isUndefined(failure)
      assert.hasAllKeys(outcomes, ["taken", "refused"])
    })
  }
})

describe("the registry of a package", () => {
  it("is the scoped registry, then the default one, and otherwise undefined", () => {
    const config = NpmConfig.read(["registry=http://127.0.0.1/all\n@me:registry=http://127.0.0.1/me/"], {})
    const found = ["shoal", "@me/shoal"].map((name) => NpmConfig.registryOf(config, name))
    assert.deepStrictEqual(found, ["http://127.0.0.1/all/", "http://127.0.0.1/me/"])
    assert.isUndefined(NpmConfig.registryOf(NpmConfig.read([], {}), "shoal"))
  })
})
