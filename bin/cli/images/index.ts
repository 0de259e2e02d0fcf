/** What other commands need of loaded images. */
export { fleetArchitectures } from './fleet.ts'
export { type FleetImage, listFleetImages } from './list.ts'
export { type SendResult, sendArchive } from './send.ts'
