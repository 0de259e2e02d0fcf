/**
 * A unit that records a tick 100 times per second in a file that survives reboots, and logs START and STOP to the
 * journal. It ignores SIGTERM, so systemd has to kill it.
 */
import type { LabFaults } from '../../support/lab/lab-faults.ts'
import type { ExclusiveRun, Write } from './runs.ts'

export const UNIT = 'single.service'
const DIRECTORY = '/var/lib/exclusive-rounds'

export const TICKER = `[Service]
ExecStart=/bin/bash ${DIRECTORY}/ticker.sh
Restart=always
RestartSec=50ms
`

/** `read` on an idle pipe sleeps without starting a process. */
const SCRIPT = `exec 3<> <(:)
trap 'echo STOP $FLOTILLA_FENCING_TOKEN' TERM
echo START $FLOTILLA_FENCING_TOKEN $INVOCATION_ID
while :; do
  echo "$EPOCHREALTIME $FLOTILLA_FENCING_TOKEN $INVOCATION_ID" >>${DIRECTORY}/ticks
  read -rt 0.01 -u 3
done
`

type Inside = Pick<LabFaults, 'inside'>

export async function placeTicker({ inside }: Inside, machines: readonly string[]): Promise<void> {
  const place = `mkdir -p ${DIRECTORY} && cat >${DIRECTORY}/ticker.sh && touch ${DIRECTORY}/ticks`
  await Promise.all(machines.map((machine) => inside(machine, place, { input: SCRIPT })))
}

export async function forgetTicks({ inside }: Inside, machines: readonly string[]): Promise<void> {
  await Promise.all(machines.map((machine) => inside(machine, `: >${DIRECTORY}/ticks`)))
}

const SUMMARY = `{ if (!($3 in from)) { from[$3] = $1; token[$3] = $2 } to[$3] = $1 }
END { for (run in from) print run, token[run], from[run], to[run] }`

export async function runsOf({ inside }: Inside, machines: readonly string[]): Promise<ExclusiveRun[]> {
  const texts = await Promise.all(machines.map((machine) => inside(machine, `awk '${SUMMARY}' ${DIRECTORY}/ticks`)))
  return texts.flatMap((text, index) =>
    lines(text).map(([invocation = '', token, from, to]) => ({
      machine: machines[index] ?? '',
      invocation,
      token: Number(token),
      fromS: Number(from),
      toS: Number(to),
    })),
  )
}

export async function writesOf({ inside }: Inside, machines: readonly string[]): Promise<Write[]> {
  const texts = await Promise.all(machines.map((machine) => inside(machine, `cat ${DIRECTORY}/ticks`)))
  return texts.flatMap((text, index) =>
    lines(text).map(([at, token]) => ({ machine: machines[index] ?? '', token: Number(token), atS: Number(at) })),
  )
}

/** Returns the invocations recorded in the machines' journals. */
export async function journaled({ inside }: Inside, machines: readonly string[]): Promise<Set<string>> {
  const script = `journalctl --no-pager --quiet --output=cat --unit=${UNIT} --grep='^START ' || true`
  const texts = await Promise.all(machines.map((machine) => inside(machine, script)))
  return new Set(texts.flatMap((text) => lines(text).map(([, , invocation = '']) => invocation)))
}

/** Ignores a line that a power loss truncated. */
function lines(text: string): string[][] {
  const all = text.split('\n').map((line) => line.split(' '))
  return all.filter((words) => words.length >= 3)
}
