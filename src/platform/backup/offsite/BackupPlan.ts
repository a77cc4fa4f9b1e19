/** Decides which backups to delete, and which to restore from. PURE.
 *
 * Completeness belongs to each subject, which is a function's code, a volume or a namespace. A backup that lacks one
 * subject is a good copy of all the others. Lists of backups are newest first, in the order of their names, which
 * no clock can upset. */
import * as KvNames from "../../../contract/protocol/KvNames.ts"
import { allNamespaces } from "../../api/BackupSchemas.ts"
import { type Gap, maxKeep, type Retention } from "../../api/OffsiteSchemas.ts"
import * as Lineage from "../Lineage.ts"
import type { Summary } from "./Summary.ts"

/** A backup is `incomplete` if it has a gap. */
export type Mark = "verified" | "incomplete"

export interface Stored extends Lineage.Origin {
  readonly name: string
  readonly clusterId: string
  /** Undefined until the upload has been read back. */
  readonly mark: Mark | undefined
}

export interface Owner {
  readonly clusterId: string
  readonly lineage: Lineage.Lineage
}

/** Whether a backup has the owner's ID, but comes from another history. */
export const isForeign = ({ clusterId, lineage }: Owner, backup: Stored): boolean =>
  backup.clusterId === clusterId && !Lineage.includes(lineage, backup)

export type Subject = Pick<Gap, "kind" | "name">

/** The part of a summary that retention needs. It leaves out the functions and namespaces, which can be thousands. */
export type Outline = Omit<Summary, "functions" | "lineage" | "namespaces">

/** A subject in one backup. */
export interface Copy<B> {
  readonly backup: B
  /** The time of its data. */
  readonly at: number
  /** Whether no earlier backup can have later data, whatever its time. */
  readonly isLatest?: true | undefined
  readonly gap: Gap | undefined
}

const keyOf = ({ kind, name }: Subject): string => `${kind}/${name}`

const gapIn = ({ gaps }: Outline, { kind, name }: Subject): Gap | undefined =>
  gaps.find((gap) => gap.kind === kind && (gap.name === name || gap.name === allNamespaces))

const volumeCopies = <B extends { readonly summary: Outline }>(backups: ReadonlyArray<B>, name: string) =>
  backups.flatMap((backup): ReadonlyArray<Copy<B>> => {
    const volume = backup.summary.volumes.find((each) => each.name === name)
    const gap = volume && gapIn(backup.summary, { kind: "volume", name })
    return volume === undefined ? [] : [{ backup, at: volume.at ?? 0, isLatest: volume.isLatest, gap }]
  })

/** Returns the copy with the newest data. A partial one counts only with `allowMissing`, or as a last resort. */
const choose = <B extends { readonly summary: Outline }>(
  copies: ReadonlyArray<Copy<B>>,
  allowMissing: boolean
): Copy<B> | undefined => {
  const whole = copies.findIndex(({ gap }) => gap === undefined)
  const recent = whole < 0 ? copies : copies.slice(0, whole + 1)
  const usable = recent.filter(({ gap }) => gap?.state !== "unusable")
  const intact = usable.filter(({ gap }) => gap?.state !== "partial")
  const [first = copies[0], ...older] = allowMissing || intact.length === 0 ? usable : intact
  // A volume's fallback snapshot can be older than one in an earlier backup. Data that is dated after a later backup
  // was dated by a wrong clock.
  const supersedes = (each: Copy<B>, best: Copy<B>): boolean =>
    best.isLatest !== true && each.at > best.at && each.at <= best.backup.summary.createdAt
  return first && older.reduce((best, each) => supersedes(each, best) ? each : best, first)
}

/** A backup's summary is unknown if its mark is empty, or has another passphrase. */
export interface Retained extends Stored {
  readonly summary?: Outline | undefined
}

/** Returns the backups that have the subject's newest `keep` whole copies, counting each round once. Without a subject,
 * that is the data that no backup lacks. An unknown backup may have a copy, so it stays but does not count. */
const holders = (backups: ReadonlyArray<Retained>, keep: number, subject?: Subject): ReadonlyArray<Retained> => {
  const rounds = new Set<string>()
  return backups.filter(({ mark, name, summary }) => {
    if (rounds.size >= keep) return false
    if (summary === undefined && mark === "incomplete") return true
    const round = summary?.round ?? name
    if (rounds.has(round) || (summary && subject && gapIn(summary, subject))) return false
    rounds.add(round)
    return true
  })
}

/** Picks what to delete after `added` has been stored. These stay: the newest `keep` verified backups, each subject's
 * newest `keep` whole copies, and every copy that a restore would choose. Only backups that are older than `added` are
 * deleted, so two masters cannot delete each other's. A foreign backup stops all pruning, because its writer may
 * count on the backups from before the two histories parted. */
export const expired = <B extends Retained>(
  all: ReadonlyArray<B>,
  added: Retained,
  { keep, lineage }: { readonly keep: number; readonly lineage: Lineage.Lineage }
): ReadonlyArray<B> => {
  if (all.some((backup) => isForeign({ clusterId: added.clusterId, lineage }, backup))) return []
  const others = all.filter(({ clusterId, name }) => clusterId === added.clusterId && name < added.name)
  const marked = [added, ...others.filter(({ mark }) => mark !== undefined)]
  const known = marked.flatMap((backup) => backup.summary === undefined ? [] : { backup, summary: backup.summary })
  const flawed = new Map(known.flatMap(({ summary }) => summary.gaps).map((gap) => [keyOf(gap), gap]))
  const kept = new Set([...marked.filter(({ mark }) => mark === "verified").slice(0, keep), ...holders(marked, keep)])
  for (const subject of flawed.values()) {
    for (const backup of holders(marked, keep, subject)) kept.add(backup)
    if (subject.kind !== "volume" || !added.summary?.volumes.some(({ name }) => name === subject.name)) continue
    for (const allowMissing of [false, true]) {
      kept.add(choose(volumeCopies(known, subject.name), allowMissing)?.backup.backup ?? added)
    }
  }
  return others.filter((backup) =>
    backup.mark !== undefined && !kept.has(backup) && (backup.mark === "incomplete" || added.mark === "verified")
  )
}

/** Returns the retention for a destination that has just been named without one. `carried` comes from the previous
 * destination if `isActive`, and is otherwise the default. If the destination records none, and has more `complete`
 * backups than that would keep, they all stay. */
export const retentionFor = (
  carried: Retention,
  { complete, isActive, recorded }: {
    readonly recorded: Retention | undefined
    readonly complete: number
    readonly isActive: boolean
  }
): Retention =>
  recorded === undefined
    ? { schedule: carried.schedule, keep: complete > carried.keep ? Math.min(maxKeep, complete + 1) : carried.keep }
    : { schedule: recorded.schedule, keep: isActive ? Math.max(recorded.keep, carried.keep) : recorded.keep }

/** Returns the cluster to restore from: the caller's own if it has backups, and otherwise the one with the newest. */
export const clusterOf = (backups: ReadonlyArray<Stored>, own: string | undefined): string | undefined =>
  (backups.find(({ clusterId }) => clusterId === own) ?? backups[0])?.clusterId

export interface Request {
  /** Each function comes with its volume and its private namespaces. */
  readonly names: ReadonlyArray<string>
  readonly namespaces?: ReadonlyArray<string>
  readonly skipKv?: boolean
  readonly allowMissing: boolean
}

/** A request that names nothing restores everything in the newest backup. */
export const isFull = ({ names, namespaces = [] }: Pick<Request, "names" | "namespaces">): boolean =>
  names.length + namespaces.length === 0

const isListed = ({ namespaces = [] }: Summary): boolean => !namespaces.includes(allNamespaces)

/** If a backup could not list the namespaces, the last one that could says which there are. */
const wantedNamespaces = (summaries: ReadonlyArray<Summary>, request: Request): ReadonlyArray<string> => {
  if (request.skipKv === true) return []
  const listed = summaries.filter(isListed)
  if (isFull(request)) return listed[0]?.namespaces ?? summaries[0]?.namespaces ?? []
  const owned = request.names.flatMap((owner) =>
    listed.find(({ functions }) => functions.includes(owner))?.namespaces?.filter((_) => KvNames.belongsTo(_, owner)) ??
      []
  )
  return [...new Set([...request.namespaces ?? [], ...owned])]
}

const namespaceCopies = <B extends { readonly summary: Summary }>(backups: ReadonlyArray<B>, name: string) =>
  backups.filter(({ summary }) => !isListed(summary) || summary.namespaces?.includes(name))
    .map((backup): Copy<B> => ({
      backup,
      at: backup.summary.createdAt,
      gap: gapIn(backup.summary, { kind: "namespace", name })
    }))

export interface Choice<B> extends Subject, Copy<B> {
  /** The newest copy, if it was passed over. */
  readonly skipped: Copy<B> | undefined
}

export interface RestorePlan<B> {
  readonly choices: ReadonlyArray<Choice<B>>
  /** Whether older backups could not change the plan. */
  readonly isFinal: boolean
}

/** Chooses a backup for each requested subject, among one cluster's newest backups. */
export const restore = <B extends { readonly summary: Summary }>(
  backups: ReadonlyArray<B>,
  request: Request
): RestorePlan<B> => {
  const { allowMissing, names, skipKv = false } = request
  const summaries = backups.map(({ summary }) => summary)
  const indexed = backups.map((backup) => ({ backup, functions: new Set(backup.summary.functions) }))
  const functionCopies = (name: string): ReadonlyArray<Copy<B>> =>
    indexed.filter(({ functions }) => functions.has(name))
      .map(({ backup }) => ({
        backup,
        at: backup.summary.createdAt,
        gap: gapIn(backup.summary, { kind: "function", name })
      }))
  // A volume that was removed before its function's last backup stays removed.
  const hasVolume = (name: string): boolean => {
    const last = indexed.findIndex(({ functions }) => functions.has(name))
    return volumeCopies(last < 0 ? backups : backups.slice(0, last + 1), name).length > 0
  }
  const { functions = [], volumes = [] } = backups[0]?.summary ?? {}
  const wanted = [
    ...(isFull(request) ? functions : names).map((name) => ({
      kind: "function" as const,
      name,
      copies: functionCopies(name)
    })),
    ...(isFull(request) ? volumes.map(({ name }) => name) : names.filter(hasVolume))
      .map((name) => ({ kind: "volume" as const, name, copies: volumeCopies(backups, name) })),
    ...wantedNamespaces(summaries, request)
      .map((name) => ({ kind: "namespace" as const, name, copies: namespaceCopies(backups, name) }))
  ]
  return {
    choices: wanted.flatMap(({ copies, kind, name }) => {
      const copy = choose(copies, allowMissing)
      return copy === undefined ? [] : { kind, name, ...copy, skipped: copy === copies[0] ? undefined : copies[0] }
    }),
    isFinal: summaries.some((summary) => skipKv || isListed(summary)) &&
      wanted.every(({ copies }) => copies.some(({ gap }) => gap === undefined))
  }
}
