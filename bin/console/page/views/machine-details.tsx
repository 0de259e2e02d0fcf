/** The status that a machine reports: update state, slots, conditions, addresses and system information. */

import { quantityNumber } from '../../../../crds/kind/quantity.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { UpdatePolicy } from '../../../../crds/update-policy/update-policy.ts'
import { explainUpdate } from '../../../cli/why/why-update.ts'
import { formatBytes } from '../format/quantities.ts'
import { sanitizeLine } from '../format/text.ts'
import { Ago, nowMs } from '../format/times.tsx'
import { hrefOf } from '../router.ts'

interface MachineDetailsProps {
  readonly machine: Machine
  readonly policy: UpdatePolicy | undefined
}

export function MachineDetails({ machine, policy }: MachineDetailsProps) {
  const { metadata, status = {} } = machine
  const { addresses = [], capacity = {}, agentVersion } = status
  const labels = Object.entries(metadata.labels ?? {}).map(([key, value]) => `${key}=${value}`)
  return (
    <section aria-label={`Details of ${metadata.name}`} class="panel">
      <dl class="facts">
        <Fact name="Addresses">{addresses.map(({ type, address }) => `${address} (${type})`).join(', ')}</Fact>
        <Fact name="System">
          {[status.osImage, status.kernelVersion, status.architecture].filter(Boolean).join(', ')}
        </Fact>
        <Fact name="Capacity">
          {`${capacity.cpu ?? '?'} cores, ${formatBytes(quantityNumber(capacity.memory ?? 0))} of memory`}
        </Fact>
        <Fact name="Labels">{labels.join(', ')}</Fact>
        <Fact name="Agent">{agentVersion}</Fact>
      </dl>
      <Update machine={machine} policy={policy} />
      <Conditions machine={machine} />
    </section>
  )
}

function Fact({ name, children }: { readonly name: string; readonly children: string | undefined }) {
  if (!children) return null
  return (
    <div>
      <dt>{name}</dt>
      <dd>{sanitizeLine(children, 1_000)}</dd>
    </div>
  )
}

function Update({ machine, policy }: MachineDetailsProps) {
  const { update, updateSlots = [] } = machine.status ?? {}
  if (update === undefined) return null
  const { phase, version, progressPercent, since, failedBootLog } = update
  const waits = explainUpdate(machine, policy, new Date(nowMs.value))
  const slots = updateSlots.map((slot) => `${slot.name} ${slot.version ?? 'empty'}${slot.booted ? ' (booted)' : ''}`)
  return (
    <>
      <h2>Update</h2>
      <p>
        {phase}
        {progressPercent !== undefined && ` ${progressPercent} %`}
        {version && `, running ${version}`}
        {since && (
          <>
            , <Ago atMs={Date.parse(since)} />
          </>
        )}
        {policy && (
          <>
            , policy <a href={hrefOf('updates', policy.metadata.name)}>{policy.metadata.name}</a>
          </>
        )}
      </p>
      {waits.map((fact) => (
        <p key={fact}>{sanitizeLine(fact)}</p>
      ))}
      {slots.length > 0 && <p>Slots: {slots.join(' | ')}</p>}
      {failedBootLog && (
        <details>
          <summary>Journal of the last failed boot</summary>
          <pre>{failedBootLog}</pre>
        </details>
      )}
    </>
  )
}

function Conditions({ machine: { status } }: Pick<MachineDetailsProps, 'machine'>) {
  return (
    <>
      <h2>Conditions</h2>
      <ul class="plain">
        {(status?.conditions ?? []).map(({ type, status: is, reason, message, lastTransitionTime }) => (
          <li key={type}>
            <b>{type}</b> {is}, {reason}, <Ago atMs={Date.parse(lastTransitionTime)} />{' '}
            <span class="quiet">{sanitizeLine(message)}</span>
          </li>
        ))}
      </ul>
    </>
  )
}
