// logins.ts: log in on one member, and be known on all of them
import { Context, Layer, Schema } from "effect"
import { Roles, SharedMap } from "shoal"

export class Sessions extends Context.Service<Sessions, SharedMap.SharedMap<string>>()("Sessions") {}
export const sessions = SharedMap.layer(Sessions, { schema: Schema.String }).pipe(Layer.provideMerge(Roles.layer))

export const logIn = (token: string, user: string) => Sessions.use(({ set }) => set(token, user, { ttl: "30 minutes" }))
export const findUser = (token: string) => Sessions.use(({ get }) => get(token)) // an Option
export const logOut = (token: string) => Sessions.use(({ remove }) => remove(token))
