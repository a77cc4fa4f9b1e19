/** Builds a backup's summary from the events of its archive. */
import * as DateTime from "effect/DateTime"
import * as Manifest from "../../../contract/Manifest.ts"
import type { SavedVolume } from "../../api/BackupSchemas.ts"
import type { Gap } from "../../api/OffsiteSchemas.ts"
import * as Snapshot from "../../catalog/Snapshot.ts"
import * as Archives from "../../stored/Archives.ts"
import type * as Archive from "../Archive.ts"
import type { Summary } from "./Summary.ts"

const stateOf = ({ problem, snapshot }: SavedVolume): Gap["state"] | undefined => {
  if (snapshot === null) return "unusable"
  if (typeof problem !== "string") return undefined
  return Archives.omitsPaths(snapshot, problem) ? "partial" : "stale"
}

export class SummaryBuilder {
  readonly #functions: Array<string> = []
  readonly #volumes: Array<Summary["volumes"][number]> = []
  readonly #namespaces: Array<string> = []
  readonly #gaps: Array<Gap> = []
  #createdAt = 0

  add(event: Archive.Event): void {
    if (event._tag === "Header") {
      this.#createdAt = DateTime.toEpochMillis(event.createdAt)
    } else if (event._tag === "Volume") {
      const { isLatest, name, problem, snapshot } = event.saved
      const state = stateOf(event.saved)
      this.#volumes.push({ name, at: snapshot?.at ?? null, ...isLatest && { isLatest } })
      if (state !== undefined) {
        this.#gaps.push({ kind: "volume", name, state, problem: problem ?? "it has no snapshot" })
      }
    } else if (event._tag === "Namespace") {
      const { name, problem } = event.saved
      this.#namespaces.push(name)
      if (problem !== null) this.#gaps.push({ kind: "namespace", name, state: "unusable", problem })
    } else if (event._tag === "End") {
      const { missing, saved: { function: saved } } = event
      this.#functions.push(saved.name)
      if (missing.length === 0) return
      const isLiveMissing = missing.includes(Snapshot.target(saved, Manifest.live) ?? "")
      this.#gaps.push({
        kind: "function",
        name: saved.name,
        state: isLiveMissing ? "unusable" : "partial",
        problem: `no reachable node had the code of ${isLiveMissing ? "its live version" : "some other versions"}`
      })
    }
  }

  get summary(): Summary {
    return {
      createdAt: this.#createdAt,
      functions: this.#functions,
      volumes: this.#volumes,
      ...this.#namespaces.length > 0 && { namespaces: this.#namespaces },
      gaps: this.#gaps
    }
  }
}
