/** Sign-in page: asks for a new link on loopback, and for a token or OIDC login on the shared console. */
import { useState } from 'preact/hooks'
import { Brand } from '../components/icons.tsx'
import { readSession, session, signIn } from '../data/session.ts'

export function SignIn() {
  const { mode, oidc, server } = session.value ?? {}
  if (mode === 'loopback')
    return (
      <main class="panel sign-in">
        <Brand />
        <h1>A new sign-in link is required</h1>
        <p>Each console link works only once. To get a new one, run:</p>
        <pre>flotilla console</pre>
      </main>
    )
  return (
    <main class="panel sign-in">
      <Brand />
      <h1>Sign in</h1>
      <p class="quiet">{server}</p>
      {oidc && (
        <p>
          <a
            class="button"
            href={`/session/oidc?to=${encodeURIComponent(location.pathname + location.search)}`}
            target="_self"
          >
            Sign in with your account
          </a>
        </p>
      )}
      <TokenForm />
    </main>
  )
}

function TokenForm() {
  const [failure, setFailure] = useState<string>()
  const submit = async (event: Event): Promise<void> => {
    event.preventDefault()
    const token = String(new FormData(event.target as HTMLFormElement).get('token') ?? '').trim()
    setFailure(await signIn({ token }))
    await readSession()
  }
  return (
    <form class="bar" onSubmit={(event) => void submit(event)}>
      <label class="field grow">
        Token
        <input type="password" name="token" required autocomplete="off" />
      </label>
      <button type="submit" class="main">
        Sign in
      </button>
      {failure !== undefined && (
        <p class="failure" role="alert">
          {failure}
        </p>
      )}
    </form>
  )
}
