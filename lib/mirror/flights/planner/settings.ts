export interface FlightSettings {
  /**
   * A claim is resent at this interval. Its steward counts as unresponsive after `claimAttempts`, and the claim times
   * out after `claimForMs` and two round trips.
   */
  readonly claimIntervalMs: number
  readonly claimAttempts: number
  readonly claimForMs: number
  /** How long an unresponsive steward is bypassed. */
  readonly silentForMs: number
  /** How often a role checks its download and its parent. */
  readonly checkIntervalMs: number
  /** The minimum interval of progress reports to a steward. */
  readonly reportIntervalMs: number
  /** The timeout for a parent's response. */
  readonly patienceMs: number
  /**
   * A download without visible progress for this long has failed, whatever its node reports. Containerd shows progress in
   * steps of 1 MiB, which take minutes if many downloads share a slow link. CRI cancels a pull after five minutes.
   */
  readonly ceilingMs: number
  /** A role ends if its download does not appear in the store within this time. */
  readonly absentMs: number
  /** A complete blob keeps its role for this long, so that peers can read it until the catalog lists it. */
  readonly doneForMs: number
  /** A leader whose download was corrupt leads no flight for this long. */
  readonly barMs: number
  /** The longest chain of a flight that may have to become a tree. */
  readonly maxChain: number
  /** The maximum number of children per parent. */
  readonly maxFanout: number
  /** The limit on a steward's flights and on a node's roles. */
  readonly maxFlights: number
  /** About how many progress reports a second a steward receives for one flight. */
  readonly maxReportsPerSecond: number
}

export const defaultFlightSettings: FlightSettings = {
  claimIntervalMs: 250,
  claimAttempts: 8,
  claimForMs: 4000,
  silentForMs: 10_000,
  checkIntervalMs: 500,
  reportIntervalMs: 1000,
  patienceMs: 2000,
  ceilingMs: 180_000,
  absentMs: 5000,
  doneForMs: 60_000,
  barMs: 600_000,
  maxChain: 24,
  maxFanout: 4,
  maxFlights: 4096,
  maxReportsPerSecond: 500,
}

/** A participant that reports every `intervalMs` expires after this time without a report. */
export function silenceMs(settings: FlightSettings, intervalMs: number): number {
  return settings.patienceMs + 2 * intervalMs
}
