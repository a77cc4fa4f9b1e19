// counter.ts: only the consumer touches the count, so it needs no lock
import { Context, Effect, Exit } from "effect"
import { Mailbox } from "shoal"

type Request = Mailbox.Reply<number, never>
class Counter extends Context.Service<Counter, Mailbox.Mailbox<Request>>()("Counter") {}

const start = Effect.sync(() => {
  let count = 0
  return (reply: Request) => Effect.sync(() => reply(Exit.succeed(++count)))
})

export const counter = Mailbox.layer(Counter, start, { capacity: 100 })
export const next = Counter.use(({ ask }) => ask((reply: Request) => reply))
