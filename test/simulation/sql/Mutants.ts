/** Known bugs in SQL databases, each of which the checker must detect. `npm run sim -- mutants sql` runs them. */
import type { Mutant } from "../mutants/Mutant.ts"

/** `file` is relative to `src/runtime/executor/sql`. */
type Edit = readonly [file: string, original: string, replacement: string]

const mutant = (name: string, violates: string, ...edits: ReadonlyArray<Edit>): Mutant => ({
  name: `sql-${name}`,
  simulation: "sql",
  only: "",
  violates,
  edits: edits.map(([file, original, replacement]) => ({
    file: file.startsWith("src/") ? file : `src/runtime/executor/sql/${file}.ts`,
    original,
    replacement
  }))
})

export const all: ReadonlyArray<Mutant> = [
  mutant("restore-mixes-histories", "stored", [
    "Writer",
    "const generation = Format.generationOf(seq, id)",
    "const generation = parent.base.generation"
  ]),
  mutant("old-wal-becomes-truth", "stored", ["Cache", "Fs.rmSync(walPath, { force: true })", ""]),
  mutant("damage-is-served", "results", ["Group", "cache.file.verify()", ""]),
  mutant("rot-is-served", "results", ["Group", "onRead?.(cache.file)", ""]),
  mutant("damage-is-stored", "stored", ["PageFile", "=== this.sumOf(first + at)) continue", "!== NaN) continue"]),
  mutant("unconditional", "stored", ["Store", "checks: [{ key: keys.head, version }]", "checks: []"]),
  mutant("stale-reads", "results", ["Group", "if (!isCurrent && ", "if (false && "]),
  mutant("ignores-receipts", "once", ["Group", "if (outcome !== undefined) return", "if (false) return"]),
  mutant("retries-beyond-receipts", "once", ["Group", "after < history.start", "false"]),
  mutant("failed-retry-applies", "once", ["Group", "attempt.id === id && attempt.isRetry", "false"]),
  mutant("doubt-is-forgotten", "once", [
    "src/runtime/gateway/sql/Caller.ts",
    "doubtedAfter === undefined ? failure : inDoubt(failure)",
    "failure"
  ]),
  mutant("fold-skips-chunks", "stored", ["History", "last > seq)", "last > seq + 1)"]),
  mutant("sweeps-the-copy", "stored", ["Folding", ", copy?.generation]", "]"]),
  mutant("fold-overwrites-copy", "stored", ["Writer", "target: Format.generationOf(seq, id)", "target: parent.target"]),
  mutant("full-cannot-delete", "progress", ["Store", "namespace, usesReserve }", "namespace }"])
]
