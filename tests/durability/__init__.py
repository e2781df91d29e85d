"""What real servers have on the real disk at the moment when they tell somebody about it."""
