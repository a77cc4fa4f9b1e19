/** The gateway's side of background jobs. It is loaded when the node first accepts or runs a job. */
import { JobDelivery, type Options } from "./JobDelivery.ts"
import { JobIntake } from "./JobIntake.ts"

export interface JobGateway {
  readonly intake: JobIntake
  readonly delivery: JobDelivery
}

export const make = (options: Options): JobGateway => ({
  intake: new JobIntake(options.link, options.dispatcher.local.clearedQueues),
  delivery: new JobDelivery(options)
})
