#!/usr/bin/env python3
"""Prints the Unix times at which Debian's cron fires: cron EXPR ZONE START END."""

import sys
from datetime import datetime
from zoneinfo import ZoneInfo

from cronsim import CronSim


def main(expression: str, zone: str, start: str, end: str) -> None:
    first = datetime.fromtimestamp(int(start), ZoneInfo(zone))
    for firing in CronSim(expression, first):
        if firing.timestamp() >= int(end):
            break
        print(int(firing.timestamp()))


if __name__ == "__main__":
    main(*sys.argv[1:])
