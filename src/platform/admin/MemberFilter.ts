/** Parses the filters of a member listing. PURE. */
import * as Result from "effect/Result"

type Texts = Readonly<Record<string, string>>

const statuses = ["alive", "suspect", "dead", "left"]

export const parseTags = (pairs: ReadonlyArray<string>): Result.Result<Texts, string> => {
  const tags = new Map<string, string>()
  for (const pair of pairs) {
    const at = pair.indexOf("=")
    if (at < 1) return Result.fail(`tag "${pair.slice(0, 100)}" is not KEY=VALUE, such as zone=a`)
    const key = pair.slice(0, at)
    if (tags.has(key)) return Result.fail(`tag "${key.slice(0, 100)}" was specified more than once`)
    tags.set(key, pair.slice(at + 1))
  }
  return Result.succeed(Object.fromEntries(tags))
}

const parameters = ["name", "status", "tag", "limit", "after"]

/** Names the query parameters that a listing ignores. The text is safe to use in a header. */
export const warning = (names: Iterable<string>): string | undefined => {
  const unknown = [...new Set(names)].filter((name) => !parameters.includes(name)).slice(0, 5)
  const quoted = unknown.map((name) => `"${name.slice(0, 64).replace(/[^\w.[\]-]/g, "?")}"`)
  return unknown.length === 0
    ? undefined
    : `ignored unknown query parameters: ${quoted.join(", ")}; the filters are name, status and tag`
}

export type Filters = Readonly<Record<"name" | "status" | "tag", ReadonlyArray<string>>>
type Predicate = (member: { readonly id: string; readonly status: string }, tags: Texts) => boolean

/** Builds a filter that matches members with one of the names, one of the statuses and all of the tags. A list that is
 * empty is ignored. */
export const parse = ({ name, status, tag }: Filters): Result.Result<Predicate, string> =>
  status.every((one) => statuses.includes(one))
    ? Result.map(
      parseTags(tag),
      (wanted): Predicate => (member, tags) =>
        (name.length === 0 || name.includes(member.id)) && (status.length === 0 || status.includes(member.status)) &&
        Object.entries(wanted).every(([key, value]) => tags[key] === value)
    )
    : Result.fail(`status must be one of ${statuses.join(", ")}`)
