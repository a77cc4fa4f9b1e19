/** Times the work of an instance without counting its waits for a core. */
import * as Clock from "../../../os/Clock.ts"
import { CpuClock } from "../../../os/process/CpuClock.ts"
import * as CpuWait from "../../../os/process/CpuWait.ts"

const neverWaits: CpuWait.Meter = () => CpuWait.none

/** The kernel measures waits in real time, so they must not hold back a simulated clock. */
export const makeClock = (clock: Clock.Clock, meter: CpuWait.Meter, maxWaitMs: number): CpuClock =>
  new CpuClock(clock, Clock.isSystem(clock) ? meter : neverWaits, maxWaitMs)
