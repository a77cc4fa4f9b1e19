import { expect, it } from "vitest"
import * as Findings from "../../../../src/platform/health/doctor/Findings.ts"
import * as MachineCheck from "../../../../src/platform/health/doctor/MachineCheck.ts"

it.each([
  ["10.0.0.2:7946", "10.0.0.4:7946", 1],
  ["10.0.0.2:7946", "10.0.0.2:7950", 0],
  ["m2.example.com:7946", "10.0.0.2:7946", 0]
])("a machine that was added at %s and runs at %s fails %i checks", (added, running, count) => {
  const findings = Findings.of(
    MachineCheck.addresses([{ name: "m2", address: added }], [{ id: "m2", address: running }])
  )
  expect(findings.filter(({ isWell }) => !isWell)).toHaveLength(count)
})
