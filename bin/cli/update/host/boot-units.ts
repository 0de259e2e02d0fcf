/** Units that reboot after a failed boot, so that the boot loader counts it and eventually falls back. */
import { GRUBENV } from './system-conf.ts'

export interface BootUnit {
  /** Below /etc/systemd/system. */
  readonly name: string
  readonly content: string
  /** The `.wants` directory that links to the unit. */
  readonly wantedBy?: string
}

/** True while boots of the running slot are counted. Unit files escape `$` as `$$`. */
const IS_ON_TRIAL = `slot=$$(grep -o "rauc.slot=[^ ]*" /proc/cmdline); grep -q "^$\${slot#rauc.slot=}_TRY=[1-9]" ${GRUBENV}`

export const bootUnits: readonly BootUnit[] = [
  {
    name: 'boot-complete.target.d/10-flotilla.conf',
    content: `# A boot that hangs is ended.
[Unit]
After=basic.target
JobTimeoutSec=10min
JobTimeoutAction=reboot-force
`,
  },
  { name: 'multi-user.target.d/10-flotilla.conf', content: '[Unit]\nWants=boot-complete.target\n' },
  {
    name: 'flotilla-trial.service',
    content: `[Unit]
Description=Reboot a release on trial that has no agent to judge it

[Service]
Type=oneshot
ExecCondition=/bin/sh -c '${IS_ON_TRIAL}'
ExecCondition=/bin/sh -c '! systemctl is-active --quiet flotilla-agent.service'
ExecStart=systemctl reboot
`,
  },
  {
    name: 'flotilla-trial.timer',
    content: `[Unit]
Description=The time that a release on trial has to start the agent

[Timer]
OnBootSec=10min

[Install]
WantedBy=timers.target
`,
    wantedBy: 'timers.target.wants',
  },
]
