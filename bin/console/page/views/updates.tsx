/** List and detail views of UpdatePolicies and their rollouts. */

import { useMemo } from 'preact/hooks'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { evaluateWindows } from '../../../../crds/update-policy/reboot-windows.ts'
import type { UpdatePolicy } from '../../../../crds/update-policy/update-policy.ts'
import { findCondition } from '../../../../lib/controller/conditions.ts'
import { releaseOf } from '../../../../lib/domain/update/release.ts'
import { Actions } from '../components/actions.tsx'
import { Empty, formatCount, StateMark } from '../components/indicators.tsx'
import { Title } from '../components/shell.tsx'
import { useObject, useObjects } from '../data/objects.ts'
import { useThrottled } from '../data/throttle.ts'
import { formatShortTime, inLocalTimes, nowMs } from '../format/times.tsx'
import { KINDS } from '../kinds.ts'
import { MissingObject, ObjectPage } from '../objects/object-page.tsx'
import { currentRoute, hrefOf } from '../router.ts'
import { policyState, summarizeRollout } from '../updates/rollout-summary.ts'
import { POLICIES, updateActions } from '../updates/update-actions.ts'
import { Failures, HaltedBy, RebootLocks, Stages, WaitingFor } from './update-parts.tsx'

export function Updates() {
  const [, name] = currentRoute.value.path
  return name === undefined ? <All /> : <One key={name} name={name} />
}

/** A minimal UpdatePolicy. */
const FIRST =
  "echo '{apiVersion: flotilla.dev/v1, kind: UpdatePolicy, metadata: {name: default}, spec: {}}' | flotilla apply -f -"

function All() {
  const { items, error } = useObjects<UpdatePolicy>(POLICIES)
  return (
    <>
      <Title title="Updates" />
      {items?.length === 0 && (
        <Empty commands={error ? [] : [FIRST]}>
          {error?.message ?? 'No UpdatePolicy exists. To let machines reboot into their updates one at a time, run:'}
        </Empty>
      )}
      {items?.map((policy) => (
        <section class="panel" key={policy.metadata.name}>
          <div class="bar panel-head">
            <h2>
              <a href={hrefOf('updates', policy.metadata.name)}>{policy.metadata.name}</a>
            </h2>
            <Actions actions={updateActions(policy)} />
          </div>
          <Headline policy={policy} />
        </section>
      ))}
    </>
  )
}

function Headline({ policy }: { readonly policy: UpdatePolicy }) {
  const { metadata, spec, status } = policy
  const release = releaseOf(policy)
  const { total = 0, updated = 0 } = status ?? {}
  const progressMessage = findCondition(status?.conditions, 'Progressing')?.message
  return (
    <>
      <p class="bar">
        <StateMark state={policyState(policy)} />
        {spec.paused && <HaltedBy name={metadata.name} />}
        {release && <span>to {release.version}</span>}
        <progress value={updated} max={Math.max(1, total)} aria-label="Updated machines" />
        <span>
          {formatCount(updated)} of {formatCount(total)} machines
        </span>
      </p>
      <p class="muted">
        {progressMessage
          ? inLocalTimes(progressMessage)
          : 'No status yet. Check that "flotilla controllers" is running.'}
      </p>
    </>
  )
}

function One({ name }: { readonly name: string }) {
  const watched = useObject<UpdatePolicy>(POLICIES, name)
  return watched.object ? (
    <Rollout policy={watched.object} />
  ) : (
    <MissingObject type={KINDS.updatePolicy} name={name} watched={watched} />
  )
}

function Rollout({ policy }: { readonly policy: UpdatePolicy }) {
  const all = useThrottled(useObjects<UpdatePolicy>(POLICIES).items)
  const machines = useThrottled(useObjects<Machine>('/apis/flotilla.dev/v1/machines').items)
  const rolloutSummary = useMemo(() => summarizeRollout(policy, all, machines), [policy, all, machines])
  return (
    <ObjectPage type={KINDS.updatePolicy} object={policy} actions={<Actions actions={updateActions(policy)} />}>
      <section class="panel" aria-label="Progress">
        <Headline policy={policy} />
        <Stages stages={rolloutSummary.stages} />
        <Window policy={policy} />
      </section>
      <RebootLocks locks={rolloutSummary.locks} />
      <Failures failures={rolloutSummary.failures} />
      <WaitingFor groups={rolloutSummary.waiting} />
    </ObjectPage>
  )
}

function Window({ policy: { spec } }: { readonly policy: UpdatePolicy }) {
  if (!spec.windows?.length && !spec.blackouts?.length) return null
  const opening = evaluateWindows(spec, new Date(nowMs.value))
  if (!opening.isOpen)
    return (
      <p>
        No maintenance window is open
        {opening.opensAt && `: the next one opens ${formatShortTime(opening.opensAt.getTime())}`}.
      </p>
    )
  return (
    <p>A maintenance window is open{opening.closesAt && ` until ${formatShortTime(opening.closesAt.getTime())}`}.</p>
  )
}
