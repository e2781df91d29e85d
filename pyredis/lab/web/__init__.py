"""The viewer: an interactive page that shows the stories of runs."""
