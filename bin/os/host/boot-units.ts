/** The units and settings that end a failed trial boot, so that the boot loader counts it and falls back. */
import { CONFIRMED_FILE, HEARTBEAT_FILE } from '../../../node-agent/update/trial-files.ts'
import { GRUBENV } from './system-conf.ts'

export interface BootUnit {
  /** Below /etc/systemd/system. */
  readonly name: string
  readonly content: string
  /** The `.wants` directory that links to the unit. */
  readonly wantedBy?: string
}

/**
 * A shell condition; unit files escape `$` as `$$`. The kernel argument works even if /boot failed to mount. The
 * variables cover a menu that does not pass it: boots of this slot are counted, and both slots are good.
 */
const IS_ON_TRIAL = [
  'slot=$$(grep -o "rauc.slot=[AB]" /proc/cmdline)',
  'slot=$${slot#rauc.slot=}',
  `[ ! -e ${CONFIRMED_FILE} ]`,
  `! grep -qsx "PROVEN=$$slot" ${GRUBENV}`,
  `{ grep -qwF flotilla.trial /proc/cmdline || { grep -qsx "$\${slot}_TRY=[1-9]" ${GRUBENV} && grep -qx A_OK=1 ${GRUBENV} && grep -qx B_OK=1 ${GRUBENV}; }; }`,
].join(' && ')

const IS_EVALUATED = `find ${HEARTBEAT_FILE} -mmin -5 2>/dev/null | grep -q .`
/** A failed boot may be unable to stop its units, or even to reach systemd. */
const REBOOT = 'systemctl reboot --force || systemctl reboot --force --force'

/** These units must run even if sysinit.target is never reached. */
const EARLY = `DefaultDependencies=no
IgnoreOnIsolate=yes
Conflicts=shutdown.target
Before=shutdown.target`

const WANTS_ABORT = '[Unit]\nWants=flotilla-trial-abort.service\n'

export const bootUnits: readonly BootUnit[] = [
  {
    name: 'flotilla-trial.service',
    content: `[Unit]
Description=Reboot a trial boot that the agent is not evaluating
${EARLY}

[Service]
ExecStart=/bin/sh -c 'while ${IS_ON_TRIAL}; do ${IS_EVALUATED} || ${REBOOT}; sleep 30; done'
`,
  },
  {
    name: 'flotilla-trial.timer',
    content: `[Unit]
Description=Deadline for the agent to start evaluating a trial boot
${EARLY}

[Timer]
OnBootSec=10min
AccuracySec=1s

[Install]
WantedBy=sysinit.target
`,
    wantedBy: 'sysinit.target.wants',
  },
  {
    name: 'flotilla-trial-abort.service',
    content: `[Unit]
Description=Reboot a trial boot that entered emergency or rescue mode
${EARLY}

[Service]
Type=oneshot
ExecCondition=/bin/sh -c '${IS_ON_TRIAL}'
ExecStart=/bin/sh -c '${REBOOT}'
`,
  },
  { name: 'emergency.target.d/10-flotilla.conf', content: WANTS_ABORT },
  { name: 'rescue.target.d/10-flotilla.conf', content: WANTS_ABORT },
]

/** For hosts with their own kernel, unlike the machines of `flotilla up`. */
export const hardwareUnits: readonly BootUnit[] = [
  {
    name: 'flotilla-watchdog.service',
    content: `[Unit]
Description=Load the software watchdog if there is no hardware watchdog
DefaultDependencies=no
ConditionVirtualization=!container
After=systemd-udev-trigger.service systemd-modules-load.service

[Service]
Type=oneshot
ExecStart=-udevadm settle --timeout=60
ExecStart=-/bin/sh -c '[ -e /dev/watchdog0 ] || modprobe softdog'

[Install]
WantedBy=sysinit.target
`,
    wantedBy: 'sysinit.target.wants',
  },
  { name: 'rauc.service.d/10-flotilla.conf', content: '[Service]\nStateDirectory=rauc\n' },
]

export const WATCHDOG_CONF = `# The watchdog resets the machine if the kernel or systemd hangs.
[Manager]
RuntimeWatchdogSec=2min
RebootWatchdogSec=5min
`

/** The subshell outlives the initramfs, so it reaches /run and /proc through its working directory and an open file. */
export const INITRAMFS_SCRIPT = `#!/bin/sh
# Resets a trial boot that has not started systemd after 10 minutes.
[ "$1" != prereqs ] || exit 0
read -r cmdline </proc/cmdline
case " $cmdline " in *" flotilla.trial "*) ;; *) exit 0 ;; esac
(cd /run && sleep 600 && [ ! -d systemd/system ] && echo b >&3) </dev/null >/dev/null 2>&1 3>/proc/sysrq-trigger &
`
