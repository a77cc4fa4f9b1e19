import fetching from "./fetching.js"
import messages from "./messages.js"
import { serve } from "./serve.js"

export const config = { runtime: "edge" }

export default serve({ ...fetching, ...messages })
