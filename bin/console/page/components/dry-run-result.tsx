/** Shows the predicted effects of a write before it is confirmed. */
import { useEffect, useState } from 'preact/hooks'
import { RequestError } from '../data/api.ts'

/** `tries` performs the dry run and resolves with the server's warnings. */
export function DryRunResult({ tries }: { readonly tries: () => Promise<readonly string[]> }) {
  const [effects, setEffects] = useState<readonly string[]>()
  useEffect(() => {
    tries().then(setEffects, (error: unknown) =>
      setEffects([error instanceof RequestError ? error.message : String(error)]),
    )
  }, [])
  return (
    <div role="status">
      {effects === undefined ? (
        <p class="quiet">Running a dry run</p>
      ) : (
        effects.map((each) => <p key={each}>{each.replace(/^would /, 'This would ')}</p>)
      )}
    </div>
  )
}
