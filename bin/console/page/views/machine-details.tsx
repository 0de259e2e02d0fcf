/** The status that a machine reports: update state, slots, conditions, addresses and system information. */

import { quantityNumber } from '../../../../crds/kind/quantity.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { UpdatePolicy } from '../../../../crds/update-policy/update-policy.ts'
import { explainUpdate } from '../../../../lib/domain/diagnosis/update.ts'
import { formatBytes } from '../../../../lib/util/quantities.ts'
import { Panel } from '../components/panels.tsx'
import { sanitizeLine } from '../format/text.ts'
import { Ago, nowMs } from '../format/times.tsx'
import { Conditions, Metadata } from '../objects/metadata.tsx'
import { hrefOf } from '../router.ts'

interface MachineDetailsProps {
  readonly machine: Machine
  readonly policy: UpdatePolicy | undefined
}

export function MachineDetails({ machine, policy }: MachineDetailsProps) {
  const { status = {} } = machine
  const { addresses = [], capacity = {}, agentVersion } = status
  const facts = {
    Addresses: addresses.map(({ type, address }) => `${address} (${type})`).join(', '),
    System: sanitizeLine([status.osImage, status.kernelVersion, status.architecture].filter(Boolean).join(', ')),
    Capacity: `${capacity.cpu ?? '?'} cores, ${formatBytes(quantityNumber(capacity.memory ?? 0))} of memory`,
    Agent: agentVersion,
  }
  return (
    <>
      <Metadata object={machine} facts={facts} />
      <Update machine={machine} policy={policy} />
      <Conditions object={machine} />
    </>
  )
}

function Update({ machine, policy }: MachineDetailsProps) {
  const { update, updateSlots = [] } = machine.status ?? {}
  if (update === undefined) return null
  const { phase, version, progressPercent, since, failedBootLog } = update
  const waits = explainUpdate(machine, policy, new Date(nowMs.value))
  const slots = updateSlots.map((slot) => `${slot.name} ${slot.version ?? 'empty'}${slot.booted ? ' (booted)' : ''}`)
  return (
    <Panel title="Update">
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
    </Panel>
  )
}
