/** Finds the functions whose calls mostly fail, from the totals of the calls that entered through this node. PURE.
 *
 * Invariants: M5 (one entry for each function in the totals, and a bounded number of problems). */
import type { Problem } from "../../../library/cluster/state/Problem.ts"
import { formatList } from "../../api/NameList.ts"

export const check = "calls"

/** A verdict needs this many errors, or twice as many calls. */
const minErrors = 5
/** A function that is not called for this long is no longer known to fail. */
const forgetMs = 300_000
const maxNamed = 10

export interface Counts {
  readonly total: number
  readonly errors: number
}

interface Entry {
  readonly seen: Counts
  /** The calls since the last verdict. It is undefined unless one of them failed. */
  readonly open?: Counts | undefined
  /** The calls that showed the function to be failing. */
  readonly failing?: Counts | undefined
  readonly version?: string | undefined
  readonly calledAt: number
}

export type State = ReadonlyMap<string, Entry>

const none: Counts = { total: 0, errors: 0 }

export const since = (before: Counts, after: Counts): Counts =>
  after.total < before.total ? after : { total: after.total - before.total, errors: after.errors - before.errors }

export const isFailing = ({ errors, total }: Counts): boolean => errors >= minErrors && 2 * errors > total

const step = (entry: Entry, seen: Counts, now: number, findVersion: () => string | undefined): Entry => {
  const added = since(entry.seen, seen)
  const calledAt = added.total > 0 ? now : entry.calledAt
  if (added.errors === 0 && entry.version === undefined) return { seen, calledAt }
  const version = findVersion()
  const isReplaced = version === undefined || version !== (entry.version ?? version)
  if (isReplaced || now - calledAt >= forgetMs) return { seen, calledAt }
  const { errors, total } = entry.open ?? none
  const open = { total: total + added.total, errors: errors + added.errors }
  if (isFailing(open)) return { seen, calledAt, version, failing: open }
  if (open.total === 0) return entry
  return open.errors === 0 || open.total >= 2 * minErrors
    ? { seen, calledAt }
    : { ...entry, seen, calledAt, version, open }
}

/** `liveVersion` returns undefined for a function that is not serving, and for a name that is not a function's. */
export const update = (
  state: State,
  totals: ReadonlyMap<string, Counts>,
  { liveVersion, now }: { readonly now: number; readonly liveVersion: (name: string) => string | undefined }
): State =>
  new Map(Array.from(totals, ([name, seen]) => [
    name,
    step(state.get(name) ?? { seen: none, calledAt: now }, seen, now, () => liveVersion(name))
  ]))

export const problemsOf = (state: State): ReadonlyArray<Problem> => {
  const failing = [...state].flatMap(([name, { failing }]) => failing === undefined ? [] : [{ name, ...failing }])
    .sort((a, b) => a.name < b.name ? -1 : 1)
  const rest = failing.slice(maxNamed).map(({ name }) => name)
  return [
    ...failing.slice(0, maxNamed).map(({ errors, name, total }) => ({
      check,
      message: `${errors} of the last ${total} calls to ${name} failed`,
      remedy: `Find the cause with \`shoal logs ${name} --status 5xx\` and \`shoal logs ${name} --level error\`.`
    })),
    ...rest.length === 0 ? [] : [{
      check,
      message: `most calls also fail for ${formatList(rest)}`,
      remedy: "Look for a common cause with `shoal logs --status 5xx`."
    }]
  ]
}
