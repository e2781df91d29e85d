// The time axis. It is linear, unless the reader makes it elastic: then
// quiet periods shrink and bursts of events expand.

import { clamp } from "./dom.js";
import { lastAtMost } from "./run.js";

// The gap between two major events is as wide as its duration to this power, so a gap that is
// 1,000 times as long is about 3 times as wide.
const ELASTICITY = 0.16;
// The distances between ticks, in microseconds, from the largest to the smallest.
const STEPS = [9, 8, 7, 6, 5, 4, 3, 2].flatMap((power) => [5, 2, 1].map((n) => n * 10 ** power));

function interpolate(from, to, value) {
  const index = clamp(lastAtMost(from, value), 0, from.length - 2);
  const share = clamp((value - from[index]) / (from[index + 1] - from[index]), 0, 1);
  return to[index] + share * (to[index + 1] - to[index]);
}

/** Return the time of the first step, or else of the first decision. The startup stays narrow. */
function startupEnd(run) {
  return (run.firstStep ?? run.majorEvents.find((e) => e.type === "decision"))?.time ?? Infinity;
}

/** A monotonic mapping between times and positions from 0 to 1, shared by all runs shown. */
export class Axis {
  /** `interval`, if given, is the first and the last time to show. */
  constructor(runs, elastic, interval) {
    this.elastic = elastic;
    this.end = Math.max(1, ...runs.map((run) => run.story.end));
    this.until = Math.min(interval?.[1] ?? this.end, this.end);
    this.from = Math.min(interval?.[0] ?? 0, this.until - 1);
    const knots = runs.flatMap((run) => [
      ...run.majorEvents.map((event) => event.time).filter((time) => time >= startupEnd(run)),
      ...run.story.outages.flatMap((outage) => outage.phases.map((phase) => phase.until)),
    ]);
    this.times = [...new Set([this.from, this.until, ...knots.filter((t) => this.has(t))])].sort(
      (a, b) => a - b,
    );
    let total = 0;
    const sums = this.times.map((time, index) => {
      if (index) total += (time - this.times[index - 1]) ** (elastic ? ELASTICITY : 1);
      return total;
    });
    this.positions = sums.map((sum) => sum / total);
  }

  has(time) {
    return this.from <= time && time <= this.until;
  }

  position(time) {
    return interpolate(this.times, this.positions, time);
  }

  time(position) {
    return Math.round(interpolate(this.positions, this.times, position));
  }

  /** Return round times that are at least `spacing` apart on the axis; rounder ones win. */
  ticks(spacing) {
    const ticks = [];
    const samples = Array.from({ length: 201 }, (_, index) => this.time(index / 200));
    // Uneven ticks would make a linear axis look elastic, so it gets the finest step that fits.
    const even = STEPS.findLast((step) => step >= spacing * (this.until - this.from));
    for (const step of this.elastic || !even ? STEPS : [even]) {
      for (const time of new Set(samples.map((near) => Math.round(near / step) * step))) {
        const position = this.position(time);
        const isFree = ticks.every((tick) => Math.abs(tick.position - position) >= spacing);
        if (isFree && this.has(time)) ticks.push({ time, position });
      }
    }
    return ticks;
  }
}
