/** Parses the upgrade settings: the release source, version policy and canary plan. Does not contact the source.
 * PURE. */
import * as Duration from "effect/Duration"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as DurationText from "../os/DurationText.ts"
import * as RolloutState from "../rollout/RolloutState.ts"
import type { Releases } from "./NodeConfig.ts"
import * as ShareText from "./ShareText.ts"

export const settings = {
  releases: {
    flag: "releases",
    env: "SHOAL_RELEASES",
    metavar: "SOURCE",
    description:
      "Where to check for new Shoal releases: a directory, a .tgz file, a release.json URL, npm:NAME or oci://HOST/REPOSITORY",
    default: "none"
  },
  releasePolicy: {
    flag: "release-policy",
    env: "SHOAL_RELEASE_POLICY",
    metavar: "POLICY",
    description:
      "Upgrades to accept: patch, minor or any; add `prerelease` to allow prereleases, or `announce` to wait for `shoal upgrade apply`",
    default: "minor"
  },
  releaseKey: {
    flag: "release-key",
    env: "SHOAL_RELEASE_KEY",
    metavar: "KEY",
    description: "Ed25519 public key, or the path to a key file, for verifying release signatures",
    default: "none"
  },
  releaseShares: {
    flag: "release-shares",
    env: "SHOAL_RELEASE_SHARES",
    metavar: "SHARES",
    description: "Canary traffic percentage at each upgrade step, such as 10%,50%",
    default: "10%"
  },
  releaseHold: {
    flag: "release-hold",
    env: "SHOAL_RELEASE_HOLD",
    metavar: "DURATION",
    description: "Minimum duration of each canary step",
    default: "1m"
  },
  releaseCalls: {
    flag: "release-calls",
    env: "SHOAL_RELEASE_CALLS",
    metavar: "N",
    description: "Minimum number of canary calls per step; use 0 to upgrade a cluster that has no traffic",
    default: "100"
  },
  releaseDeadline: {
    flag: "release-deadline",
    env: "SHOAL_RELEASE_DEADLINE",
    metavar: "DURATION",
    description: "Roll back if the canary is not promoted within this time (pause instead if traffic was too low)",
    default: "1h"
  },
  infrastructure: {
    flag: "infrastructure",
    env: "SHOAL_INFRASTRUCTURE",
    metavar: "KIND",
    description: "How to start upgraded nodes: processes, in-place, docker, kubernetes or command:COMMAND",
    default: "auto-detected"
  }
} as const

interface RawValue {
  readonly text: string
  readonly from: string
}

type Find = (key: keyof typeof settings) => RawValue | undefined

const keys = [
  "releasePolicy",
  "releaseKey",
  "releaseShares",
  "releaseHold",
  "releaseCalls",
  "releaseDeadline",
  "infrastructure"
] as const

/** A base64-encoded Ed25519 public key in SPKI format: a fixed prefix followed by 32 bytes. */
const keyPattern = /^MCowBQYDK2VwAyEA[A-Za-z0-9+/]{43}=$/

/** Parses the upgrade settings. Returns undefined if no release source is configured. */
export const resolve = (
  find: Find,
  readText: (path: string) => string | undefined
): Result.Result<Releases | undefined, string> =>
  Result.gen(function*() {
    const given = find("releases")
    if (given?.text === "none") return undefined // Upgrades are disabled, so the other settings are ignored.
    if (given === undefined) {
      const lone = keys.map(find).find((one) => one !== undefined)
      return lone === undefined ? undefined : yield* Result.fail(
        `${lone.from}: this setting requires a release source, such as --releases npm:shoal`
      )
    }
    const source = yield* parseSource(given)
    const policy = yield* parsePolicy(find("releasePolicy"))
    const key = yield* parseKey(find("releaseKey"), readText)
    const plan = yield* parsePlan(find)
    const infrastructure = yield* parseInfrastructure(find("infrastructure"))
    return {
      source,
      policy,
      ...(key === undefined ? {} : { key }),
      plan,
      ...(infrastructure === undefined ? {} : { infrastructure })
    }
  })

const parseSource = ({ from, text }: RawValue): Result.Result<string, string> => {
  const fail = (why: string) => Result.fail(`${from}: ${why}`)
  if (text === "") return fail("specify a directory, a URL, npm:NAME or oci://HOST/REPOSITORY")
  if (text.length > 1000) return fail("must not exceed 1000 characters")
  const scheme = /^([a-z][a-z0-9+.-]+):/i.exec(text)?.[1]?.toLowerCase()
  if (scheme === undefined) return Result.succeed(text)
  const rest = text.slice(scheme.length + 1)
  switch (scheme) {
    case "http":
    case "https": {
      const url = URL.parse(text)
      if (url === null || url.hostname === "") return fail(`"${text}" is not a URL`)
      if (url.username !== "" || url.password !== "") {
        return fail(
          "remove the user name and password from the URL, because the URL is visible to all nodes and appears in logs"
        )
      }
      return Result.succeed(text)
    }
    case "npm":
      return /^(?:@[a-z0-9][\w.-]*\/)?[a-z0-9][\w.-]*$/i.test(rest)
        ? Result.succeed(text)
        : fail(`"${text}" is not npm:NAME, such as npm:shoal`)
    case "oci":
      return /^\/\/[\w.-]+(?::\d{1,5})?(?:\/[a-z0-9][a-z0-9._-]*)+$/.test(rest) ||
          /^\/\/\[[0-9a-fA-F:.]+\](?::\d{1,5})?(?:\/[a-z0-9][a-z0-9._-]*)+$/.test(rest)
        ? Result.succeed(text)
        : fail(`"${text}" must be oci://HOST/REPOSITORY without a tag, such as oci://registry.example/shoal`)
    default:
      return fail(`"${text}": unsupported scheme "${scheme}"; use a directory, http:, https:, npm: or oci:`)
  }
}

const levels = ["patch", "minor", "any"] as const

const parsePolicy = (given: RawValue | undefined): Result.Result<Releases["policy"], string> => {
  const words = new Set(given?.text.split(/[\s,;]+/).filter((word) => word !== ""))
  const unknown = [...words].find((word) => ![...levels, "announce", "prerelease"].includes(word))
  if (unknown !== undefined) {
    return Result.fail(`${given?.from}: "${unknown}" is not one of ${levels.join(", ")}, announce, prerelease`)
  }
  const chosen = levels.filter((level) => words.has(level))
  if (chosen.length > 1) return Result.fail(`${given?.from}: choose one of ${chosen.join(" and ")}`)
  return Result.succeed({
    upTo: chosen[0] ?? "minor",
    prerelease: words.has("prerelease"),
    announce: words.has("announce")
  })
}

/** Accepts a key or the path of a key file. Errors never echo the value, because the user may have passed the private
 * key by mistake. */
const parseKey = (
  given: RawValue | undefined,
  readText: (path: string) => string | undefined
): Result.Result<string | undefined, string> => {
  if (given === undefined || given.text === "none") return Result.succeed(undefined)
  const isText = given.text.startsWith("-----") || /^MC[A-Za-z0-9+/=]{40,}$/.test(given.text)
  const text = isText ? given.text : readText(given.text)
  if (text === undefined) {
    return Result.fail(`${given.from}: expected a public key or the path of a readable key file`)
  }
  const key = text.replace(/-----[A-Z ]+-----/g, "").replace(/\s+/g, "")
  if (keyPattern.test(key)) return Result.succeed(key)
  return Result.fail(
    text.includes("PRIVATE KEY") || key.startsWith("MC4CAQ")
      ? `${given.from}: this is the private key, which should stay on the signing machine; ` +
        "pass the public key printed by `openssl pkey -pubout -in FILE`"
      : `${given.from}: expected an Ed25519 public key, as printed by \`openssl pkey -pubout\``
  )
}

const parsePlan = (find: Find): Result.Result<RolloutState.Plan, string> =>
  Result.gen(function*() {
    const given = find("releaseShares")
    const percents = given === undefined
      ? [10]
      : yield* Result.mapError(ShareText.parseAll(given.text), (why) => `${given.from}: ${why}`)
    if (percents.length === 0 || percents.length > RolloutState.maxShares) {
      return yield* Result.fail(
        `${given?.from}: expected 1 to ${RolloutState.maxShares} steps below 100%, such as 10%`
      )
    }
    const holdMs = yield* parseDuration(find("releaseHold"), 60_000)
    const calls = find("releaseCalls")
    if (calls !== undefined && !/^(0|[1-9]\d{0,8})$/.test(calls.text)) {
      return yield* Result.fail(`${calls.from}: "${calls.text}" is not a non-negative integer`)
    }
    const totalHoldMs = percents.length * holdMs
    const deadline = find("releaseDeadline")
    const deadlineMs = yield* parseDuration(deadline, Math.min(maxDurationMs, Math.max(3_600_000, 2 * totalHoldMs)))
    if (deadlineMs <= totalHoldMs) {
      return yield* Result.fail(
        `${
          deadline?.from ?? find("releaseHold")?.from
        }: the deadline must exceed the total hold time (--release-hold times the number of canary steps)`
      )
    }
    return {
      shares: percents.map((percent) => Math.round(percent * RolloutState.whole / 100)),
      holdMs,
      calls: calls === undefined ? 100 : Number(calls.text),
      byHand: false,
      deadlineMs
    }
  })

const maxDurationMs = Duration.toMillis("31 days")

const parseDuration = (given: RawValue | undefined, fallback: number): Result.Result<number, string> => {
  if (given === undefined) return Result.succeed(fallback)
  const duration = DurationText.parse(given.text)
  return Option.isSome(duration) && Duration.toMillis(duration.value) <= maxDurationMs
    ? Result.succeed(Duration.toMillis(duration.value))
    : Result.fail(`${given.from}: "${given.text}" must be a duration of up to 31 days, such as 30s, 5m or 2h`)
}

const kinds = ["processes", "in-place", "docker", "kubernetes"] as const

const parseInfrastructure = (given: RawValue | undefined): Result.Result<Releases["infrastructure"], string> => {
  if (given === undefined) return Result.succeed(undefined)
  const kind = kinds.find((one) => one === given.text)
  if (kind !== undefined) return Result.succeed(kind)
  const command = /^command:\s*(\S.*)$/s.exec(given.text)?.[1]
  return command === undefined
    ? Result.fail(`${given.from}: "${given.text}" is not one of ${kinds.join(", ")}, command:COMMAND`)
    : Result.succeed(`command:${command}` as const)
}
