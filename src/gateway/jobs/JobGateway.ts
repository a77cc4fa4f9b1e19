/** The gateway's side of background jobs. It is loaded when the node first accepts or runs a job. */
import * as JobLink from "../../functions/protocol/JobLink.ts"
import type { ControlLink } from "../ControlLink.ts"
import { JobDelivery, type Options as DeliveryOptions } from "./JobDelivery.ts"
import { JobIntake } from "./JobIntake.ts"

export interface Options extends DeliveryOptions {
  readonly link: ControlLink
}

export class JobGateway {
  readonly intake: JobIntake
  readonly #delivery: JobDelivery

  constructor(options: Options) {
    const send = JobLink.makeBatcher<JobLink.ToControl>((batch) => options.link.post(batch), setImmediate)
    this.intake = new JobIntake(send)
    this.#delivery = new JobDelivery(options, send)
  }

  receive({ items }: JobLink.Batch<JobLink.ToGateway>): void {
    for (const item of items) {
      if (item._tag === "Offered") this.intake.answer(item.ticket, item.refusal, item.shortfall)
      else this.#delivery.deliver(item)
    }
  }
}
