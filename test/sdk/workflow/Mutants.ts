/** Known bugs of a workflow engine. Each must fail one of the scenarios in `Shop.ts`. */
import type { Mutant } from "../../simulation/mutants/Mutant.ts"

const mutant = (name: string, only: string, file: string, original: string, replacement: string): Mutant => ({
  name: `workflow-${name}`,
  edits: [{ file: `src/sdk/workflow/${file}.ts`, original, replacement }],
  simulation: "workflow",
  only,
  violates: "continues"
})

export const all: ReadonlyArray<Mutant> = [
  mutant("timeout-compensates", "timeouts", "Run", "this.options.instance.abandoned = true", ""),
  mutant(
    "outage-kills-job",
    "an outage of two days",
    "../../platform/jobs/JobPolicy",
    `: { _tag: "Shed", delayMs }\n}\n\n/** Whether`,
    `: { _tag: "Dead", message }\n}\n\n/** Whether`
  ),
  mutant(
    "runs-until-timeout",
    "ten minutes of activities",
    "Steps",
    "if (isLate && ",
    "if (false && "
  )
]
