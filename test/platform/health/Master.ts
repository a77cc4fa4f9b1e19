/** The master's alerting, in simulated time. It evaluates every 15 seconds. */
import * as AlertMessage from "../../../src/platform/health/alerts/AlertMessage.ts"
import * as Announced from "../../../src/platform/health/alerts/Announced.ts"
import * as Incidents from "../../../src/platform/health/alerts/Incidents.ts"
import { makeQuotas } from "../../../src/platform/health/alerts/Quota.ts"
import * as Check from "../../../src/platform/health/doctor/Check.ts"

export const roundMs = 15_000

export class Master {
  state: Incidents.State
  readonly sent: Array<string> = []
  isWebhookUp = true
  webhook = "https://ntfy.sh/shop"
  readonly #quotaOf = makeQuotas()
  #now = 0

  constructor(stored: ReadonlyArray<Announced.Announced> = []) {
    this.state = Incidents.restore(stored)
  }

  watch(seconds: number, results: Check.Results, unheard: ReadonlyArray<string> = []) {
    const isUnknown = ({ source }: Announced.Announced) => source._tag === "Node" && unheard.includes(source.id)
    for (let at = 0; at < seconds * 1000; at += roundMs) {
      this.state = Incidents.observe(this.state, { problems: results.filter(Check.isProblem), isUnknown }, roundMs)
      this.#now += roundMs
      const due = this.#quotaOf(this.webhook).admit(Incidents.due(this.state), this.#now)
      if (due.length === 0 || !this.isWebhookUp) continue
      const { covered, text } = AlertMessage.compose("m1", due)
      this.#quotaOf(this.webhook).spend(covered, this.#now)
      this.sent.push(text)
      this.state = Incidents.acknowledge(this.state, covered)
    }
    return this
  }

  /** The catalog's record of the announced problems. */
  get record() {
    return Announced.kind.encode(Incidents.toStored(this.state))
  }

  get successor() {
    return new Master(JSON.parse(this.record))
  }

  get headings() {
    return this.sent.map((text) => /: (.*)/.exec(text)?.[1])
  }

  /** The lines that announce a problem or a recovery. */
  get lines() {
    return this.sent.flatMap((text) => text.split("\n").filter((line) => /^[A-Z]{6,} /.test(line)))
  }
}
