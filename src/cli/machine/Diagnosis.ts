/** Finds out over SSH why machines are out of service, or would be after a reboot, for `shoal doctor`. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Schemas from "../../platform/api/Schemas.ts"
import * as MachineCheck from "../../platform/health/doctor/MachineCheck.ts"
import * as AdminClient from "../client/AdminClient.ts"
import type * as Contexts from "../client/Contexts.ts"
import { pick } from "../client/Responses.ts"
import * as Scripts from "./Scripts.ts"
import * as Ssh from "./Ssh.ts"

type Machine = Pick<Contexts.Machine, "name" | "destination">

/** Explains the output of `Scripts.diagnose`: the service's properties, followed by the end of its journal. */
const explain = (output: string): string => {
  const property = (name: string) => new RegExp(`^${name}=(.*)$`, "m").exec(output)?.[1]
  const lastLine = (pattern: RegExp) => output.split("\n").findLast((line) => pattern.test(line))?.slice(0, 400)
  const warning = lastLine(/level=(?:WARN|ERROR)/)?.replace(/^.*?message=/, "")
  if (property("LoadState") === "not-found") return "its service is not installed"
  if (property("ActiveState") === "active") {
    return `is cut off from the cluster, although its service runs${warning === undefined ? "" : `: ${warning}`}`
  }
  if (property("ActiveState") === "inactive" && property("Result") === "success") return "its service was stopped"
  const cause = lastLine(/^shoal: |Error\b|Failed (?:at step|to (?:listen|create|locate))/)?.replace(/^shoal: /, "")
  return `cannot start: ${cause ?? warning ?? lastLine(/Failed with result|Main process/) ?? "its log gives no reason"}`
}

export const examine = (machines: ReadonlyArray<Machine>): Effect.Effect<ReadonlyArray<Schemas.Finding>> =>
  Effect.forEach(machines, ({ destination, name }) =>
    Ssh.connect(destination).pipe(
      Effect.flatMap((link) => Ssh.run(link, Scripts.diagnose)),
      Effect.match({
        onSuccess: (output) => explain(String(output)),
        onFailure: ({ message }) => `is down: ${message}`
      }),
      Effect.map((state): Schemas.Finding => {
        const { check, message, remedy } = MachineCheck.down(name, state, destination)
        return { check, isWell: false, text: message, remedy }
      }),
      Effect.scoped
    ), { concurrency: 8 })

const rehearse = ({ destination, name }: Machine): Effect.Effect<ReadonlyArray<Schemas.Finding>> =>
  Ssh.connect(destination).pipe(
    Effect.flatMap((link) => Ssh.run(link, Scripts.rehearse)),
    Effect.map((output) => String(output).replace(/^shoal: /, "").replace(/\s+/g, " ").trim().slice(0, 400)),
    Effect.match({
      onSuccess: (cause) =>
        cause === "" ? [] : [{
          check: "reboot",
          isWell: false,
          text: `${name} would not start after a reboot: ${cause}`,
          remedy: `Fix the cause, and run \`shoal machine add ${destination}\`.`
        }],
      onFailure: ({ message }) => [{
        check: "reboot",
        isWell: true,
        text: `cannot tell whether ${name} would start after a reboot: ${message}`,
        remedy: `Check that \`ssh ${destination}\` works.`
      }]
    }),
    Effect.scoped
  )

const Members = Schema.Array(pick(Schemas.Member, "id", "status"))

/** Replaces the node's findings about the login's machines that are down with ones that give the cause. */
export const refine = Effect.fnUntraced(
  function*(server: URL, machines: ReadonlyArray<Machine>, findings: ReadonlyArray<Schemas.Finding>) {
    const members = yield* AdminClient.call(server, "GET /system/members", { reads: Members })
    // A login without a list of machines has a destination in place of a name.
    const down = machines.filter(({ name }) => !/[@:]/.test(name) && MachineCheck.explainAbsence(name, members))
    const isReplaced = ({ check, isWell, text }: Schemas.Finding) =>
      check === MachineCheck.check && down.some(({ name }) => isWell || text.startsWith(`${name} `))
    const up = machines.filter((each) => !down.includes(each))
    const [causes, risks] = yield* Effect.all([examine(down), Effect.forEach(up, rehearse, { concurrency: 8 })], {
      concurrency: 2
    })
    return [...findings.filter((each) => !isReplaced(each)), ...causes, ...risks.flat()]
  }
)
