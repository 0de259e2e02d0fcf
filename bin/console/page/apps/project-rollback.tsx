/** The button that returns a whole Compose project to its previous deployment. */
import { useState } from 'preact/hooks'
import { HISTORY_SECRET } from '../../../../crds/kubernetes/compose-labels.ts'
import {
  ROLLBACK_PATH,
  type RollbackRequest,
  type RollbackResult,
} from '../../../../lib/domain/server-api/project-commands.ts'
import { Confirm } from '../components/confirm.tsx'
import { call } from '../data/api.ts'
import { useLoaded } from '../data/loaded.ts'
import { isPermitted } from '../data/permissions.ts'
import { sanitizeLine } from '../format/text.ts'

export function ProjectRollback({ namespace }: { readonly namespace: string }) {
  const [isOpen, setOpen] = useState(false)
  if (!isPermitted({ verb: 'patch', group: '', resource: 'secrets', namespace, name: HISTORY_SECRET })) return null
  return (
    <>
      <button type="button" onClick={() => setOpen(true)}>
        Roll back project
      </button>
      {isOpen && <RollbackDialog namespace={namespace} close={() => setOpen(false)} />}
    </>
  )
}

function RollbackDialog({ namespace, close }: { readonly namespace: string; close(): void }) {
  const { value: preview, failure } = useLoaded(() => send({ namespace }), [namespace])
  const run = () => send({ namespace, confirmed: preview?.version })
  const changes = preview?.output.split('\n').filter((line) => !/^\S+ unchanged\b/.test(line))
  return (
    <Confirm action={`Roll back ${namespace}`} isDisabled={!preview} run={run} close={close}>
      <p>
        All services return to the previous deployment, with their ports and networks. Volumes keep their data. This
        dialog closes when the services are healthy; closing it earlier does not stop the rollback.
      </p>
      {changes && <pre class="rollback-preview">{changes.map((line) => sanitizeLine(line)).join('\n')}</pre>}
      {!preview && failure === undefined && <p>Checking what would change</p>}
      {failure !== undefined && (
        <p class="failure" role="alert">
          {failure}
        </p>
      )}
    </Confirm>
  )
}

async function send(body: RollbackRequest): Promise<RollbackResult> {
  // A rollback can outlast the default timeout, and the console's server has its own.
  const { signal } = new AbortController()
  return (await call<RollbackResult>('POST', ROLLBACK_PATH, { body, signal })).value
}
