import { cookies } from "next/headers"
import { redirect } from "next/navigation"

async function signIn(form) {
  "use server"
  const jar = await cookies()
  jar.set("name", form.get("name"), { httpOnly: true })
  redirect("/account")
}

export default async function Account() {
  const jar = await cookies()
  return (
    <form action={signIn}>
      <h1>Hello, {jar.get("name")?.value ?? "guest"}</h1>
      <input name="name" />
      <button>Sign in</button>
    </form>
  )
}
