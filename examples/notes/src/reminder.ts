import { and, eq, isNull } from "drizzle-orm"
import { WorkflowEntrypoint, type WorkflowEvent, type WorkflowStep } from "shoal/workflows"
import type { Env } from "../shoal-env.d.ts"
import { db } from "./db.ts"
import { notes, user } from "./schema.ts"

export class Reminder extends WorkflowEntrypoint<Env> {
  async run({ instanceId, payload }: WorkflowEvent<{ id: string; at: number }>, step: WorkflowStep) {
    await step.sleepUntil("due", payload.at)

    // The delay doubles each time, so the attempts span two days. The key lets the mail service ignore a repeat.
    await step.do("send", { retries: { limit: 14, delay: "10 seconds" } }, async () => {
      const [mail] = await db.select({ to: user.email, text: notes.text }).from(notes)
        .innerJoin(user, eq(user.id, notes.userId)).where(and(eq(notes.id, payload.id), isNull(notes.trashedAt)))
      if (mail === undefined) return
      if (this.env.MAIL_URL === "") return console.log(`set MAIL_URL to send the reminder ${instanceId}`)

      const headers = { "content-type": "application/json", "idempotency-key": instanceId }
      const { ok, status } = await fetch(this.env.MAIL_URL, { method: "POST", headers, body: JSON.stringify(mail) })
      if (!ok) throw new Error(`the mail service responded with ${status}`)
    })
  }
}
