/**
 * The systemd units that implement the fence, and the drop-in for exclusive units. They are in /run, so nothing starts
 * them at boot.
 */
import { parseUnit, UnitFileError } from '../../../crds/unit/unit-syntax.ts'
import type { DropIn, FencedClaim, FenceTimes, UnitFile } from '../driver.ts'
import { splitUnitName } from '../unit-name.ts'

export const FENCE_DIR = '/run/flotilla-fence'
/**
 * Holds the deadline for exclusive units. A file is used because systemd fires no timers and answers no calls during a
 * reload, which lasts as long as its slowest generator. The watchdog removes the file once units may no longer start.
 */
export const LEASE_FILE = `${FENCE_DIR}/until`
/** Active while the machine's lease is valid. */
export const LEASE_TARGET = 'flotilla-lease.target'
/** One gate per unit UID, active while the unit is claimed under the current lease. */
export const GATES = 'flotilla-claim@*.target'
export const TIMERS = 'flotilla-fence@*.timer'
export const WATCHDOG = 'flotilla-fence-watchdog.service'

const FENCE_DROP_IN = 'zz-flotilla-fence.conf'
export const SCRIPT = `${FENCE_DIR}/fence.sh`
/** Succeeds while the lease is valid, regardless of systemd's state. */
const CHECK = `/bin/sh ${SCRIPT} check`

export function gateOf(uid: string): string {
  return `flotilla-claim@${uid}.target`
}

export function uidOfGate(name: string): string | undefined {
  return /^flotilla-claim@(.+)\.target$/.exec(name)?.[1]
}

/** The timer for one deadline. It starts the service with the same instance name. */
export function timerOf(untilUs: number): string {
  return `flotilla-fence@${untilUs}.timer`
}

export function untilOfTimer(name: string): number {
  return Number(/@(\d+)\.timer$/.exec(name)?.[1])
}

/** Only an active timer may start the target. */
const LEASE = `[Unit]
Description=The lease of this machine is good: exclusive units may run
RefuseManualStart=yes
`

const GATE = `[Unit]
Description=Exclusive unit %i is claimed by this machine
Requisite=${LEASE_TARGET}
PartOf=${LEASE_TARGET}
After=${LEASE_TARGET}
`

/**
 * Started by an elapsed timer. A delayed systemd may fire a timer whose lease has since been renewed, so the service
 * checks the file first. Stopping the target stops the gates and units. Without default dependencies it also works
 * during shutdown.
 */
const FENCE = `[Unit]
Description=The lease of this machine ran out: exclusive units are stopped
DefaultDependencies=no
CollectMode=inactive-or-failed

[Service]
Type=oneshot
Slice=system.slice
ExecStart=-/bin/sh -c "${CHECK} || exec systemctl stop --no-block ${LEASE_TARGET}"
`

/**
 * Kills the processes that remain after the grace period, bypassing systemd: a stop job waits for units ordered after
 * it, which may take 90 s, and systemd stops nothing during a reload.
 */
function watchdog({ graceMs }: FenceTimes): string {
  return `[Unit]
Description=Ends exclusive units when the lease of this machine has run out
DefaultDependencies=no
StartLimitIntervalSec=0

[Service]
Slice=system.slice
ExecStart=/bin/sh ${SCRIPT} watch ${Math.floor(graceMs / 10)}
Restart=always
RestartSec=100ms
RestartPreventExitStatus=3
SuccessExitStatus=3
OOMScoreAdjust=-1000
Nice=-10
`
}

/**
 * `check` succeeds while the lease is valid. `watch GRACE` sleeps until GRACE hundredths of a second after it expires,
 * then repeatedly kills all processes of the units that have our drop-in, until the lease is renewed or no such unit
 * remains.
 *
 * The search descends only into slices, because a user manager or container below a service or scope may have units of
 * the same name. systemd prefixes `_` to names that are invalid for a cgroup, such as `memory.service`.
 */
export const SCRIPT_TEXT = `look() {
  until=0
  read -r until <${LEASE_FILE}
  read -r now _ </proc/uptime
  left=$((until + \${1:-0} - \${now%.*}\${now#*.}))
}
find_root() {
  root=/sys/fs/cgroup
  [ -d $root/systemd ] && root=$root/systemd
  while IFS=: read -r _ kind path; do
    case $kind:$path in :*/system.slice/* | name=systemd:*/system.slice/*) ;; *) continue ;; esac
    path=\${path%/system.slice/*}
    [ -d "$root$path/system.slice" ] && root=$root$path && return
  done </proc/self/cgroup
}
end_units() {
  units=0 killed=0
  find "$root" -mindepth 1 ! -name '*.slice' -prune -type d >${FENCE_DIR}/groups
  for conf in /run/systemd/system/*.d/${FENCE_DROP_IN}; do
    [ -h "$conf" ] || continue
    units=1
    unit=\${conf%.d/*}
    unit=\${unit##*/}
    while read -r group; do
      case $group in */"$unit" | */_"$unit") ;; *) continue ;; esac
      pids=$(find "$group" -name cgroup.procs -exec cat {} +)
      look $grace
      [ $left -gt 0 ] && return
      [ -n "$pids" ] && kill -KILL $pids && killed=1
    done <${FENCE_DIR}/groups
  done
}
watch() {
  grace=$1
  find_root
  while :; do
    look $grace
    if [ $left -gt 0 ]; then
      sleep $((left / 100)).$((left / 10 % 10))$((left % 10))
      continue
    fi
    if [ -e ${LEASE_FILE} ]; then
      rm ${LEASE_FILE}
      systemctl stop --no-block ${LEASE_TARGET} &
    fi
    end_units
    [ $units = 1 ] || exit 3
    if [ $killed = 1 ]; then sleep 0.1; else sleep 1; fi
  done
}
case $1 in
check) look && [ $left -gt 0 ] ;;
watch) watch "$2" ;;
esac 2>/dev/null
`

export function fenceFiles(times: FenceTimes): readonly { readonly name: string; readonly content: string }[] {
  return [
    { name: LEASE_TARGET, content: LEASE },
    { name: 'flotilla-claim@.target', content: GATE },
    { name: 'flotilla-fence@.service', content: FENCE },
    { name: WATCHDOG, content: watchdog(times) },
  ]
}

/** Unit types that stop immediately or whose processes can be killed. */
const TYPES = new Set(['service', 'socket', 'timer', 'path', 'target'])
/** Commands that systemd runs in sequence during a stop, each with its own timeout. */
const STOP_COMMANDS = [
  ['Service', 'ExecStop'],
  ['Service', 'ExecStopPost'],
  ['Socket', 'ExecStopPre'],
  ['Socket', 'ExecStopPost'],
] as const

/** The drop-in sorts last, so that no setting of the unit can prolong its stop or leave processes behind. */
export function fenceDropIn(file: UnitFile, { uid, token }: FencedClaim, { graceMs }: FenceTimes): DropIn {
  const { type } = splitUnitName(file.name)
  const both = `${LEASE_TARGET} ${gateOf(uid)}`
  const unit = ['[Unit]', `Requisite=${both}`, `PartOf=${both}`, `After=${both}`, 'RefuseManualStop=no']
  // After a reload, systemd may restart a killed unit before it learns that the lease has expired.
  unit.push(`ConditionPathExists=${LEASE_FILE}`)
  const lines = [
    ...unit,
    ...(type === 'service' ? serviceFenceLines(file, token, graceMs) : []),
    ...socketFenceLines(type, graceMs),
  ]
  return { name: FENCE_DROP_IN, content: `${lines.join('\n')}\n` }
}

function serviceFenceLines(file: UnitFile, token: string | undefined, graceMs: number): string[] {
  // `mixed` also kills everything, but sends SIGTERM to the main process only, which some services rely on.
  const isMixed = read(file)?.last('Service', 'KillMode') === 'mixed'
  return [
    '[Service]',
    ...['ExecStop=', 'ExecStopPost=', ...killSettings(isMixed ? 'mixed' : 'control-group')],
    ...[`TimeoutStopSec=${graceMs}ms`, `TimeoutAbortSec=${graceMs}ms`, 'TimeoutStopFailureMode=kill'],
    ...(token === undefined ? [] : [`Environment=FLOTILLA_FENCING_TOKEN=${token}`]),
  ]
}

function socketFenceLines(type: string, graceMs: number): string[] {
  if (type !== 'socket') return []
  return ['[Socket]', 'ExecStopPre=', 'ExecStopPost=', ...killSettings('control-group'), `TimeoutSec=${graceMs}ms`]
}

function killSettings(mode: string): string[] {
  return [`KillMode=${mode}`, 'SendSIGKILL=yes', 'FinalKillSignal=SIGKILL']
}

/** Returns the reason if the unit cannot be exclusive. */
export function fenceUnsupportedReason(file: UnitFile): string | undefined {
  const { type } = splitUnitName(file.name)
  if (!TYPES.has(type))
    return `failover: exclusive is not supported for a ${type}: it cannot be reliably stopped before the lease expires`
  const sections = read(file)
  const command = STOP_COMMANDS.find(([section, key]) => (sections?.all(section, key).length ?? 0) > 0)
  if (command !== undefined)
    return `failover: exclusive cannot be combined with ${command[1]}=: it could outlast the lease; make the unit exit on SIGTERM`
  const later = file.dropIns?.find(({ name }) => name > FENCE_DROP_IN && !name.startsWith('zz-flotilla-'))
  return (
    later &&
    `failover: exclusive cannot be combined with a drop-in that sorts after ${FENCE_DROP_IN}: rename ${later.name}`
  )
}

function read(file: UnitFile): ReturnType<typeof parseUnit> | undefined {
  try {
    return parseUnit(file)
  } catch (error) {
    // systemd or `verify` reports the syntax error, and the unit does not start.
    if (error instanceof UnitFileError) return undefined
    throw error
  }
}
