import Link from "next/link"
import Counter from "./counter"

export default function Home() {
  return (
    <main>
      <h1>Home</h1>
      <img src="/logo.svg" alt="Logo" />
      <Counter />
      <Link href="/account">Account</Link>
    </main>
  )
}
