/** Gives the substitutes access to the fleet, because the product calls them without it. */
import type { FleetView } from './model.ts'

export let activeFleet: FleetView

export function setActiveFleet(fleet: FleetView): void {
  activeFleet = fleet
}
