/** The logs and results that a run leaves in `.ci/results`, for people, `--failed` and `--changed`. */
import * as Fs from "node:fs"
import * as Path from "node:path"

export const directory: string = Path.resolve(import.meta.dirname, "../../../.ci/results")

export interface History {
  /** The tasks that have not passed since a run selected them, including those that it never reached. */
  readonly unfinished?: ReadonlyArray<string>
  /** The Git tree on which the gate or `--changed` last passed. */
  readonly passedTree?: string
}

const file = Path.join(directory, "history.json")

export const read = (): History => Fs.existsSync(file) ? JSON.parse(Fs.readFileSync(file, "utf8")) : {}

export const update = (changes: History): void => {
  Fs.mkdirSync(directory, { recursive: true })
  Fs.writeFileSync(`${file}.new`, JSON.stringify({ ...read(), ...changes }, undefined, 2))
  Fs.renameSync(`${file}.new`, file)
}

const keptRuns = 10

/** Creates the directory for a run's logs, and deletes the oldest ones. */
export const beginRun = (): string => {
  const folder = Path.join(directory, new Date().toISOString().replaceAll(":", "-"))
  Fs.mkdirSync(folder, { recursive: true })

  const runs = Fs.readdirSync(directory).filter((name) => /^\d{4}-/.test(name)).sort()
  for (const name of runs.slice(0, -keptRuns)) Fs.rmSync(Path.join(directory, name), { recursive: true })
  return folder
}
