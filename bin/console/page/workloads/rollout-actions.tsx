/** The buttons that restart a workload and roll back its last deployment. */
import { useState } from 'preact/hooks'
import { PROJECT_LABEL } from '../../../../crds/keys/compose.ts'
import {
  type History,
  REVISIONS,
  type Revision,
  UNDO,
  type UndoRequest,
  type UndoResult,
} from '../../../../lib/client/history.ts'
import { objectPath } from '../../../../lib/client/resources.ts'
import { type Action, Actions } from '../components/actions.tsx'
import { Confirm } from '../components/confirm.tsx'
import { call, patch } from '../data/api.ts'
import { useLoaded } from '../data/loaded.ts'
import { isPermitted } from '../data/permissions.ts'
import { sanitizeLine } from '../format/text.ts'
import { formatExactTime } from '../format/times.tsx'
import { KINDS, type PageKind } from '../kinds.ts'
import { UndoPreview } from '../objects/history.tsx'
import { podCounts, type Workload } from './workloads.ts'

/** The annotation that `kubectl rollout restart` sets. */
const RESTARTED_AT = 'kubectl.kubernetes.io/restartedAt'
const ROLLING_KINDS: readonly PageKind[] = [KINDS.deployment, KINDS.statefulSet, KINDS.daemonSet]

export function RolloutActions({ type, workload }: { readonly type: PageKind; readonly workload: Workload }) {
  const [isRollingBack, setRollingBack] = useState(false)
  if (!ROLLING_KINDS.includes(type) || workload.spec.paused) return null
  const { name, namespace, generation } = workload.metadata
  const path = objectPath(type, name, namespace)
  const target = { group: type.group, resource: type.plural, name, namespace }
  const restart: Action = {
    title: 'Restart',
    targetName: name,
    effect: (
      <>
        <p>The pods are replaced according to the update strategy.</p>
        <BlockedRolloutWarning workload={workload} />
      </>
    ),
    permission: { ...target, verb: 'patch' },
    run: () => {
      const annotations = { [RESTARTED_AT]: new Date().toISOString() }
      return patch(path, { spec: { template: { metadata: { annotations } } } })
    },
  }
  return (
    <>
      <Actions actions={[restart]} />
      {generation !== 1 && isPermitted({ ...target, verb: 'update' }) && (
        <button type="button" onClick={() => setRollingBack(true)}>
          Roll back
        </button>
      )}
      {isRollingBack && <RollbackDialog path={path} workload={workload} close={() => setRollingBack(false)} />}
    </>
  )
}

function BlockedRolloutWarning({ workload }: { readonly workload: Workload }) {
  const { ready, desired } = podCounts(workload)
  if (workload.spec.podManagementPolicy !== 'OrderedReady' || ready >= desired) return null
  return <p class="warning">This StatefulSet does not replace a pod that is not ready. Delete that pod afterward.</p>
}

interface RollbackDialogProps {
  readonly path: string
  readonly workload: Workload
  close(): void
}

function RollbackDialog({ path, workload, close }: RollbackDialogProps) {
  const { metadata } = workload
  const { value: plan, failure } = useLoaded(() => planRollback(path), [path])
  const project = metadata.labels?.[PROJECT_LABEL]
  const run = () => call('POST', `${path}/${UNDO}`, { body: plan?.request })
  return (
    <Confirm action={`Roll back ${metadata.name}`} isDisabled={!plan} run={run} close={close}>
      {plan && (
        <p>
          This reverts the deployment of {formatExactTime(Date.parse(plan.deployment.time))}
          {plan.deployment.user && ` by ${sanitizeLine(plan.deployment.user)}`}.
        </p>
      )}
      {plan?.deployment.restored !== undefined && <p class="warning">That deployment was itself a rollback.</p>}
      <BlockedRolloutWarning workload={workload} />
      <UndoPreview preview={plan?.preview} failure={failure} />
      {project && (
        <p class="muted">
          To roll back all services, with their ports and networks, use <b>Roll back project</b> on the application's
          page.
        </p>
      )}
    </Confirm>
  )
}

interface RollbackPlan {
  /** The revision that is reverted. */
  readonly deployment: Revision
  /** The server rejects it if the workload has changed since the preview. */
  readonly request: UndoRequest
  readonly preview: UndoResult
}

/** Unlike an undo, this reaches past the restarts and scaling that often follow a bad deployment. */
async function planRollback(path: string): Promise<RollbackPlan> {
  const { revisions } = (await call<History>('GET', `${path}/${REVISIONS}`)).value
  const deployment = revisions.find((revision) => revision.action === 'Created' || isDeployment(revision))
  if (deployment?.action !== 'Edited') throw new Error('Its history has no earlier deployment to return to.')
  // That is the default target, which a 0.4.0 server supports too.
  const isLastUserChange = deployment === revisions.find(({ automatic }) => !automatic)
  const target = isLastUserChange ? {} : { to: deployment.revision - 1, keepLater: true }
  const request: UndoRequest = { ...target, from: revisions[0]?.revision }
  const { value: preview } = await call<UndoResult>('POST', `${path}/${UNDO}?dryRun=All`, { body: request })
  return { deployment, request, preview }
}

function isDeployment({ changes }: Revision): boolean {
  return changes.some(({ field }) => field.startsWith('spec.template.') && !field.endsWith(RESTARTED_AT))
}
