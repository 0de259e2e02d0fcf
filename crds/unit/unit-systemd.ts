/**
 * The fields of a Unit's `status.systemd`. This declaration drives the schema, the unit drivers' state type, the D-Bus
 * reads and the status mapping, so a new field needs only a new entry in `SYSTEMD_PROPERTIES`.
 */

interface StatusField {
  /** The value when the unit has no such property or the driver cannot read it. Also determines the field's type. */
  readonly empty: string | number
  readonly description: string
}

/** systemd lists the three states of many units in one call, so they are not read as properties. */
const SYSTEMD_STATES = {
  loadState: { empty: '', description: 'Load state, such as loaded, not-found, bad-setting or masked.' },
  activeState: { empty: '', description: 'Active state, such as active, activating, inactive or failed.' },
  subState: { empty: '', description: 'State specific to the unit type, such as running, exited or dead.' },
} satisfies Readonly<Record<string, StatusField>>

export type SystemdStates = FieldValues<typeof SYSTEMD_STATES>

export interface SystemdProperty extends Pick<StatusField, 'empty'> {
  readonly property: string
  /** The D-Bus interface that has the property; `type` is the interface of the unit's type (Service, Socket, …). */
  readonly of: 'Unit' | 'Service' | 'type'
  /** Returns the value if the states imply it, which saves a D-Bus call. */
  readonly implied?: (unit: SystemdStates) => string | number | undefined
}

export const SYSTEMD_PROPERTIES = {
  result: {
    description: 'Result of the last run, such as success, exit-code, signal or timeout.',
    property: 'Result',
    of: 'type',
    empty: '',
    implied: (unit) => (isRunningService(unit) ? 'success' : undefined),
  },
  mainPID: {
    description: 'ID of the main process, or 0 if there is none.',
    property: 'MainPID',
    of: 'Service',
    empty: 0,
    implied: ({ activeState }) => (activeState === 'inactive' ? 0 : undefined),
  },
  restarts: {
    description: 'Number of automatic restarts since the unit was last started explicitly.',
    property: 'NRestarts',
    of: 'Service',
    empty: 0,
  },
  exitStatus: {
    description: 'Exit code of the main process, or the number of the signal that killed it.',
    property: 'ExecMainStatus',
    of: 'Service',
    empty: 0,
    implied: (unit) => (isRunningService(unit) ? 0 : undefined),
  },
} satisfies Readonly<Record<string, SystemdProperty & StatusField>>

export const SYSTEMD_STATUS_FIELDS = { ...SYSTEMD_STATES, ...SYSTEMD_PROPERTIES }

export type SystemdStatus = FieldValues<typeof SYSTEMD_STATUS_FIELDS>

export type FieldValues<Fields extends Readonly<Record<string, Pick<StatusField, 'empty'>>>> = {
  readonly [Name in keyof Fields]: Fields[Name]['empty']
}

/** systemd resets the result and the exit status when it starts a service. */
function isRunningService({ activeState, subState }: SystemdStates): boolean {
  return (activeState === 'active' || activeState === 'reloading') && subState === 'running'
}
