// renew.ts: extends a session, unless another member has just ended it
import { Sessions } from "./logins.ts"

export const renew = (token: string) => Sessions.use(({ update }) => update(token, (user) => user, { ttl: "1 hour" }))
