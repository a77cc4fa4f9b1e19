/** Parses the upgrade settings: the release source, version policy and canary plan. Does not contact the source.
 * PURE. */
import * as Result from "effect/Result"
import { duration, matching, type Parser } from "../../library/settings/Setting.ts"
import * as RolloutState from "../rollout/RolloutState.ts"
import type { Releases } from "./NodeConfig.ts"
import * as ShareText from "./ShareText.ts"

/** Returns undefined for `none`, which disables upgrades. */
export const source: Parser<string | undefined> = (text) => {
  if (text === "none") return Result.succeed(undefined)
  if (text === "") return Result.fail("specify a directory, a URL, npm:NAME or oci://HOST/REPOSITORY")
  if (text.length > 1000) return Result.fail("must not exceed 1000 characters")
  const scheme = /^([a-z][a-z0-9+.-]+):/i.exec(text)?.[1]?.toLowerCase()
  if (scheme === undefined) return Result.succeed(text)
  const rest = text.slice(scheme.length + 1)
  switch (scheme) {
    case "http":
    case "https": {
      const url = URL.parse(text)
      if (url === null || url.hostname === "") return Result.fail(`"${text}" is not a URL`)
      if (url.username !== "" || url.password !== "") {
        return Result.fail(
          "remove the user name and password from the URL, because the URL is visible to all nodes and appears in logs"
        )
      }
      return Result.succeed(text)
    }
    case "npm":
      return /^(?:@[a-z0-9][\w.-]*\/)?[a-z0-9][\w.-]*$/i.test(rest)
        ? Result.succeed(text)
        : Result.fail(`"${text}" is not npm:NAME, such as npm:@your-scope/shoal`)
    case "oci":
      return /^\/\/[\w.-]+(?::\d{1,5})?(?:\/[a-z0-9][a-z0-9._-]*)+$/.test(rest) ||
          /^\/\/\[[0-9a-fA-F:.]+\](?::\d{1,5})?(?:\/[a-z0-9][a-z0-9._-]*)+$/.test(rest)
        ? Result.succeed(text)
        : Result.fail(`"${text}" must be oci://HOST/REPOSITORY without a tag, such as oci://registry.example/shoal`)
    default:
      return Result.fail(`"${text}": unsupported scheme "${scheme}"; use a directory, http:, https:, npm: or oci:`)
  }
}

const levels = ["patch", "minor", "any"] as const

export const policy: Parser<Releases["policy"]> = (text) => {
  const words = new Set(text.split(/[\s,;]+/).filter((word) => word !== ""))
  const unknown = [...words].find((word) => ![...levels, "announce", "prerelease"].includes(word))
  if (unknown !== undefined) {
    return Result.fail(`"${unknown}" is not one of ${levels.join(", ")}, announce, prerelease`)
  }
  const chosen = levels.filter((level) => words.has(level))
  if (chosen.length > 1) return Result.fail(`choose one of ${chosen.join(" and ")}`)
  return Result.succeed({
    upTo: chosen[0] ?? "minor",
    prerelease: words.has("prerelease"),
    announce: words.has("announce")
  })
}

export const formatPolicy = ({ announce, prerelease, upTo }: Releases["policy"]): string =>
  [upTo, prerelease ? "prerelease" : "", announce ? "announce" : ""].join(" ").trim()

/** A base64-encoded Ed25519 public key in SPKI format: a fixed prefix followed by 32 bytes. */
const keyPattern = /^MCowBQYDK2VwAyEA[A-Za-z0-9+/]{43}=$/

/** Accepts a key or the path of a key file. Errors never echo the value, because the user may have passed the private
 * key by mistake. */
export const key: Parser<string | undefined> = (given, { textOf }) => {
  if (given === "none") return Result.succeed(undefined)
  const isText = given.startsWith("-----") || /^MC[A-Za-z0-9+/=]{40,}$/.test(given)
  const text = isText ? given : textOf?.(given)
  if (text === undefined) {
    return Result.fail("expected a public key or the path of a readable key file")
  }
  const key = text.replace(/-----[A-Z ]+-----/g, "").replace(/\s+/g, "")
  if (keyPattern.test(key)) return Result.succeed(key)
  return Result.fail(
    text.includes("PRIVATE KEY") || key.startsWith("MC4CAQ")
      ? "this is the private key, which should stay on the signing machine; " +
        "pass the public key printed by `openssl pkey -pubout -in FILE`"
      : "expected an Ed25519 public key, as printed by `openssl pkey -pubout`"
  )
}

/** Parses percentages into basis points. */
export const shares: Parser<ReadonlyArray<number>> = (text) =>
  Result.flatMap(
    ShareText.parseAll(text),
    (percents) =>
      percents.length === 0 || percents.length > RolloutState.maxShares
        ? Result.fail(`expected 1 to ${RolloutState.maxShares} steps below 100%, such as 10%`)
        : Result.succeed(percents.map((percent) => Math.round(percent * RolloutState.whole / 100)))
  )

export const calls: Parser<number> = (text, context) =>
  Result.map(matching(/^(0|[1-9]\d{0,8})$/, "is not a non-negative integer")(text, context), Number)

const maxPeriodMs = 31 * 86_400_000

export const period = duration(maxPeriodMs, "up to 31 days, such as 30s, 5m or 2h")

/** Completes a canary plan. The default deadline is one hour, or twice the total hold time if that is longer. */
export const makePlan = (
  steps: Pick<RolloutState.Plan, "shares" | "holdMs" | "calls">,
  deadline: number | undefined
): Result.Result<RolloutState.Plan, string> => {
  const totalHoldMs = steps.shares.length * steps.holdMs
  const deadlineMs = deadline ?? Math.min(maxPeriodMs, Math.max(3_600_000, 2 * totalHoldMs))
  return deadlineMs <= totalHoldMs
    ? Result.fail("the deadline must exceed the total hold time (--release-hold times the number of canary steps)")
    : Result.succeed({ ...steps, byHand: false, deadlineMs })
}

const kinds = ["processes", "in-place", "docker", "kubernetes"] as const

export const infrastructure: Parser<Releases["infrastructure"]> = (text) => {
  const kind = kinds.find((one) => one === text)
  if (kind !== undefined) return Result.succeed(kind)
  const command = /^command:\s*(\S.*)$/s.exec(text)?.[1]
  return command === undefined
    ? Result.fail(`"${text}" is not one of ${kinds.join(", ")}, command:COMMAND`)
    : Result.succeed(`command:${command}` as const)
}
