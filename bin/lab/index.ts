/** Public interface of the lab, which runs isolated machines on one Linux host. */

export type { CommandResult } from '../../lib/os/command.ts'
export type { ExitReason } from './boot.ts'
export { removeLeftovers } from './cleanup.ts'
export { type CreateOptions, type Lab, type LabOptions, openLab } from './lab.ts'
export type { BootState, ExecOptions, Machine, MachineCable, MachinePower } from './machine.ts'
export { HOST_NAME } from './machine-disk.ts'
export type { Bind, MachineFile, MachineUnit } from './machine-files.ts'
export type { LabLog, PowerState } from './power.ts'
export { findMissingCommands, findUnmetLabRequirement as missingForLab } from './requirements.ts'
