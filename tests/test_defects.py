"""A test fails if its server has survived an unexpected exception."""

import pytest

from tests.defects import forbidding_defects
from tests.support import EngineClient


@pytest.mark.plants_defect
def test_a_timer_that_crashes_fails_a_test(client: EngineClient) -> None:
    with pytest.raises(pytest.fail.Exception, match="ZeroDivisionError"), forbidding_defects():
        client.engine.run(lambda: 1 / 0)
