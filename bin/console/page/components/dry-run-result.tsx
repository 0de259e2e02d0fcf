/** Shows the predicted effects of a write before it is confirmed. */
import { useEffect, useState } from 'preact/hooks'
import { RequestError } from '../data/api.ts'

/** `tries` performs the dry run and resolves with the server's warnings. */
export function DryRunResult({ tries }: { readonly tries: () => Promise<readonly string[]> }) {
  const [told, setTold] = useState<readonly string[]>()
  useEffect(() => {
    tries().then(setTold, (error: unknown) => setTold([error instanceof RequestError ? error.message : String(error)]))
  }, [])
  return (
    <div role="status">
      {told === undefined ? (
        <p class="quiet">Running a dry run</p>
      ) : (
        told.map((each) => <p key={each}>{each.replace(/^would /, 'This would ')}</p>)
      )}
    </div>
  )
}
