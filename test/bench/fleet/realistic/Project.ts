/** Chooses the realistic functions, and deploys them with the installed CLI. */
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import process from "node:process"
import { promisify } from "node:util"
import * as Corpus from "../../../system/packages/Corpus.ts"
import * as Fleet from "../Fleet.ts"

export const secret = "API_KEY"

/** Files in `functions`. Only the first function has the slow import, so the first seven cover every kind. */
const kinds = ["hono", "express", "s3", "postgres", "cache", "cpu", "hono", "hono", "express", "postgres"] as const
const intervalsMs = [2500, 15_000, 60_000] as const

const directory = `${Fleet.scratch}/project`

export interface Member {
  readonly name: string
  readonly kind: typeof kinds[number] | "slow"
  readonly intervalMs: number
  readonly hasSecret: boolean
}

export const plan = (count: number): ReadonlyArray<Member> =>
  Array.from({ length: count }, (_, index) => {
    const kind = kinds[(index - 1) % kinds.length] ?? "slow"
    const intervalMs = intervalsMs[index % intervalsMs.length] ?? intervalsMs[0]
    return { name: `${kind}-${index}`, kind, intervalMs, hasSecret: index % 7 !== 6 }
  })

export const create = (): void => {
  Fs.cpSync(`${import.meta.dirname}/functions`, directory, { recursive: true })
  Fs.writeFileSync(`${directory}/package.json`, JSON.stringify({ private: true, type: "module" }))
  Corpus.addTo(directory, ["@aws-sdk/client-s3", "express", "hono", "pg", "zod"])
}

/** Runs the CLI against the first node. It rejects with the CLI's output if the command fails. */
export const shoal = async (args: ReadonlyArray<string>, input = ""): Promise<void> => {
  const connection = ["--server", Fleet.urlOf(0), "--key-file", `${Fleet.scratch}/key`]
  const running = promisify(execFile)(process.execPath, [Fleet.cli, ...args, ...connection], { cwd: directory })
  running.child.stdin?.end(input)
  await running
}

export const deploy = (
  { hasSecret, kind, name }: Member,
  env: Readonly<Record<string, string>>,
  group: string
): Promise<void> =>
  shoal([
    "deploy",
    `${kind}.js`,
    `--name=${name}`,
    ...Object.entries({ ...env, NAME: name }).flatMap((variable) => ["--env", variable.join("=")]),
    ...group === "" ? [] : ["--group", group, "--runtime", "worker"],
    ...hasSecret ? ["--secret", secret] : [],
    ...kind === "postgres" ? ["--secret", "DATABASE_URL"] : []
  ])
