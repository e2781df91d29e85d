"""The settings by which a test slows down a save or a load."""


def key_delay_us(setting: int) -> float:
    """Return the delay for each key under key-load-delay or rdb-key-save-delay.

    A negative setting -n stands for one n-th of a microsecond.
    """
    return setting if setting >= 0 else -1 / setting
