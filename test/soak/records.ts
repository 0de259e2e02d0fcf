/** The scripts with which workloads record what they do on their machine, and the readers of those records. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { runOrThrow } from '../../lib/os/command.ts'
import type { Acknowledgment, RecordedRun } from './evidence.ts'

/** On a machine. It is outside /var, so that no power cut or disk fault loses or delays a record. */
export const RECORDS = '/etc/soak'
export const V2_LEDGER = '/v2/keys/ledger'

/**
 * `record.sh NAME VERSION MODE` rewrites one line ten times per second. The line never gets shorter, so the file is not
 * truncated, and `read` on an idle pipe waits without starting a process. Modes: `linger` keeps running for 1.5 s after
 * SIGTERM, `work` finishes after 2 s, and `fail` exits with an error before it finishes.
 */
const RECORD = `file=${RECORDS}/runs/$(cat /proc/sys/kernel/random/uuid)
exec 3<>${RECORDS}/idle
read from _ </proc/uptime
state=0 ticks=0 lingered=0
trap state=1 TERM
while :; do
  read now _ </proc/uptime
  [ "$3.$state.$ticks" != work.0.20 ] || state=2
  written=$state
  echo "$1 $2 \${FLOTILLA_FENCING_TOKEN:-0} $from $now $written" 1<>$file
  [ $written != 2 ] || exit 0
  [ "$3.$ticks" != fail.10 ] || exit 1
  if [ $written = 1 ]; then [ "$3" = linger ] && [ $((lingered += 1)) -le 15 ] || exit 143; fi
  ticks=$((ticks + 1))
  read -t 0.1 -u 3 _
done
`

/** Appends unique values to an etcd v2 queue through the machine's agent, and records those that were acknowledged. */
const WRITE = `while sleep 2; do
  value=$(cat /proc/sys/kernel/random/uuid)
  timeout 10 wget -q -O /dev/null --post-data value=$value http://127.0.0.1:4001${V2_LEDGER} 2>/dev/null || continue
  read now _ </proc/uptime
  echo "$value $now" >>${RECORDS}/acknowledged
done
`

const STATES = ['running', 'stopping', 'done'] as const

/** The clock of all records. */
export function nowS(): number {
  return Number.parseFloat(readFileSync('/proc/uptime', 'utf8'))
}

/** `root` is the directory with a machine's etc. */
export async function prepareRecords(root: string): Promise<void> {
  const directory = join(root, RECORDS)
  mkdirSync(join(directory, 'runs'), { recursive: true })
  for (const [name, content] of Object.entries({ 'record.sh': RECORD, 'write.sh': WRITE, acknowledged: '' }))
    writeFileSync(join(directory, name), content)
  await runOrThrow('mkfifo', [join(directory, 'idle')])
}

/** Omits a process that was killed before it wrote its first line. */
export function readRuns(root: string, machine: string): RecordedRun[] {
  const directory = join(root, RECORDS, 'runs')
  return readdirSync(directory).flatMap((invocation) => {
    const [name = '', version = '', token, from, to, code] = readFileSync(join(directory, invocation), 'utf8').split(
      ' ',
    )
    const state = STATES[Number(code)]
    if (state === undefined) return []
    return [{ name, version, machine, invocation, token: Number(token), fromS: Number(from), toS: Number(to), state }]
  })
}

export function readAcknowledgments(root: string, host: string): Acknowledgment[] {
  const lines = readFileSync(join(root, RECORDS, 'acknowledged'), 'utf8').split('\n')
  return lines.slice(0, -1).map((line) => {
    const [value = '', at] = line.split(' ')
    return { host, value, atS: Number(at) }
  })
}
