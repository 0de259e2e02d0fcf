/** Panels of the rollout view. */

import { USER_ANNOTATION } from '../../../../crds/keys/server.ts'
import type { Event } from '../../../../crds/kubernetes/event.ts'
import { lastSeenMs } from '../components/events.tsx'
import { formatCount, pluralize } from '../components/indicators.tsx'
import { useObjects } from '../data/objects.ts'
import { session } from '../data/session.ts'
import { sanitizeLine } from '../format/text.ts'
import { Ago, formatShortTime, inLocalTimes } from '../format/times.tsx'
import { hrefOf } from '../router.ts'
import type { FailureSummary, RebootLockSummary, StageSummary, Waiting } from '../updates/rollout-summary.ts'

/** Shows the user who last paused the rollout, according to its Events. */
export function HaltedBy({ name }: { readonly name: string }) {
  const selector = `involvedObject.kind=UpdatePolicy,involvedObject.name=${name},reason=Paused`
  const { items = [] } = useObjects<Event>(
    `/api/v1/namespaces/default/events?fieldSelector=${encodeURIComponent(selector)}`,
  )
  const last = items.toSorted((one, other) => lastSeenMs(other) - lastSeenMs(one))[0]
  const user = last?.metadata.annotations?.[USER_ANNOTATION]
  if (last === undefined || user === undefined) return null
  return (
    <span>
      Halted by {user === session.value?.user ? 'me' : user}, <Ago atMs={lastSeenMs(last)} />
    </span>
  )
}

export function Stages({ stages }: { readonly stages: readonly StageSummary[] }) {
  return (
    <ol class="stages">
      {stages.map(({ name, there, most, isOpen }) => (
        <li key={name} aria-current={isOpen ? 'step' : undefined}>
          {name}: {formatCount(there)}/{formatCount(most)}
        </li>
      ))}
    </ol>
  )
}

function MachineLink({ name }: { readonly name: string }) {
  return <a href={hrefOf('machines', name)}>{name}</a>
}

export function RebootLocks({ locks }: { readonly locks: readonly RebootLockSummary[] }) {
  return (
    <section class="panel" aria-labelledby="reboot-locks">
      <h2 id="reboot-locks">Reboot locks</h2>
      {locks.length === 0 && <p class="muted">No machine holds a reboot lock.</p>}
      <ul>
        {locks.map(({ name, machine, grant }) => (
          <li key={name}>
            {machine ? <MachineLink name={name} /> : name} {machine?.status?.update?.phase}
            {grant && (
              <>
                {' '}
                for <Ago atMs={Date.parse(grant.grantedAt)} />
                {grant.deadline && `, deadline ${formatShortTime(Date.parse(grant.deadline))}`}
              </>
            )}
            <small>{sanitizeLine(machine?.status?.update?.message ?? '')}</small>
          </li>
        ))}
      </ul>
    </section>
  )
}

const MAX_LOG_LENGTH = 8_000

export function Failures({ failures }: { readonly failures: readonly FailureSummary[] }) {
  if (failures.length === 0) return null
  return (
    <section class="panel" aria-labelledby="failures">
      <h2 id="failures">{pluralize(failures.length, 'machine')} failed</h2>
      <ul>
        {failures.slice(0, MAX_NAMES).map(({ name, why, log }) => (
          <li key={name}>
            <MachineLink name={name} /> <span class="failure">{sanitizeLine(why)}</span>
            {log && (
              <details>
                <summary>Journal of the failed boot</summary>
                <pre>{linesOf(log)}</pre>
              </details>
            )}
          </li>
        ))}
      </ul>
    </section>
  )
}

function linesOf(log: string): string {
  const lines = log.slice(-MAX_LOG_LENGTH).split('\n')
  return lines.map((line) => sanitizeLine(line)).join('\n')
}

const MAX_NAMES = 50

export function WaitingFor({ groups }: { readonly groups: readonly Waiting[] }) {
  if (groups.length === 0) return null
  return (
    <section class="panel" aria-labelledby="waiting">
      <h2 id="waiting">Waiting</h2>
      <ul>
        {groups.map(({ why, names }) => (
          <li key={why}>
            <details>
              <summary>
                {pluralize(names.length, 'machine')}: {sanitizeLine(inLocalTimes(why))}
              </summary>
              {names.slice(0, MAX_NAMES).map((name) => (
                <span key={name}>
                  <MachineLink name={name} />{' '}
                </span>
              ))}
              {names.length > MAX_NAMES && `and ${formatCount(names.length - MAX_NAMES)} more`}
            </details>
          </li>
        ))}
      </ul>
    </section>
  )
}
